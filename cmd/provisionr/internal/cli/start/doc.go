// Package start implements the commands that users typically run first: status, open and init.
package start
