// Package core has what the gates of all SQL databases share: configuration, errors,
// connections and the reporting of refusals.
package core
