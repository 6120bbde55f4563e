// Package account says who the servers that tests start run as, and has them end
// with the tests, however these end. It imports nothing of this module.
package account
