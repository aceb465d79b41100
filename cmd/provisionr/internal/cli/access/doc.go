// Package access has the commands for contexts, signing in, users, tokens and secrets.
package access
