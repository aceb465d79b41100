// Package clients tests the ways in which people and programs use a cluster: the command line, the API and its handling of bad input, the
// web console, OpenTofu and Terraform, the commands of the manual, and the access of teams.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package clients

//test:run booted first
