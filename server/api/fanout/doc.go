// Package fanout finds the machines that the selectors of a call name, and works on a bounded number of them at a time.
package fanout
