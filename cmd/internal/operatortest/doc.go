// Package operatortest tests what an operator sees of a cluster from "holdfast cluster init":
// after ordinary mistakes, and after a member has lost its disk. It has only tests.
package operatortest
