// Package tmpl renders the templates of pool files, for the server that validates them and the agent that writes them.
//
// A template is a Go text/template. It sees Data and nothing else: no environment, no files, no clock, so the same
// text and data give the same bytes on every machine and server. A variable or field that does not exist is an error.
//
// Templates are written by operators and run by root, so rendering is limited: MaxOutput
// bytes of output, and budgets for loop iterations and for bytes processed by functions. On a server, the templates of one
// request also share a [Budget]. A template that exceeds a limit fails; output is never truncated.
// Errors never contain the value of a secret.
//
// In addition to the built-in functions, templates can use:
//
//	join LIST SEPARATOR   the list's elements with the separator between them; LIST may also be .Pool.Members (their names)
//	upper S, lower S      S in upper or lower case
//	secret "NAME"         the value of the secret; the name must be a literal, so that references are known before rendering
//	members "POOL"        the slots of another pool, like .Pool.Members; the name must be a literal
//	quote S               S in double quotes, with the escapes that Go, JSON and YAML have in common
//
// They can also use the functions in library.go, which have Helm's names and order of arguments. docs/reference/templates.md describes them.
//
// The templates of workflows see [Run] instead. [Budget.Pieces] and [Budget.ManifestPieces] keep their values apart from the author's
// text, for package fill to escape.
package tmpl
