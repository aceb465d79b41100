// Package text bounds texts that programs write, for messages and records.
package text

import "strings"

// Clip cuts a text to so many bytes, at a character, and makes it valid UTF-8, which it may not be where a program's words are in it:
// the encoding of messages refuses anything else.
func Clip(s string, most int) string {
	const more = "..."
	if len(s) > most {
		// What is cut within a character ends before it.
		s = strings.ToValidUTF8(s[:most-len(more)], "") + more
	}
	return strings.ToValidUTF8(s, "?")
}

// LastLine returns the last line of s that is not blank, without surrounding space.
func LastLine(s string) string {
	s = strings.TrimSpace(s)
	return strings.TrimSpace(s[strings.LastIndexByte(s, '\n')+1:])
}
