// Package render turns what the API returns into text: tables, JSON and YAML, colours, and failures. It makes no calls. Text from
// servers and machines passes through [Clean] or [StripControls] before it reaches a terminal.
package render
