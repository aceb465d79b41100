// Package preview shows what a change would do and cost, before a command asks whether to make it.
package preview
