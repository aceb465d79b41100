// Package start has the commands that a day or a project begins with: status, open and init.
package start
