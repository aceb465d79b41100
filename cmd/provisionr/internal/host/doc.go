// Package host implements the commands that run on a server's host: `server` and `dev`.
package host

//test:run ci
