// Package workflow has the command that installs, starts, follows and steers workflows.
package workflow
