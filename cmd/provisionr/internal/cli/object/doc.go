// Package object has the commands that read objects of any kind (get, events, explain), and the table of kinds that other commands
// use to find, watch and complete them.
package object
