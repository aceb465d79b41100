// Package machine implements the commands that manage machines or access them: machine, exec, logs, cp, ssh, console and inventory.
package machine
