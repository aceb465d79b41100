// Package preview shows what a change would do and which data it would destroy, before a command asks for confirmation.
package preview
