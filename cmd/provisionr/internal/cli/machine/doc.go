// Package machine has the commands that act on machines or reach into them: machine, exec, logs, cp, ssh, console and inventory.
package machine
