// Package workflow has the command that installs, starts, follows and controls workflows.
package workflow
