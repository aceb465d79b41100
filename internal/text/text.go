// Package text shortens and quotes text for use in messages, records and commands.
package text

import "strings"

// Head returns at most the first n bytes of s, ending at a character boundary. Invalid bytes become U+FFFD.
func Head(s string, n int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	return strings.ToValidUTF8(s[:min(len(s), n)], "")
}

// Clip shortens s to most bytes for display, marking a cut with "...". Invalid bytes become "?".
func Clip(s string, most int) string {
	const more = "..."
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most-len(more)], "") + more
	}
	return strings.ToValidUTF8(s, "?")
}

// LastLine returns the last line of s that is not blank, without surrounding space.
func LastLine(s string) string {
	s = strings.TrimSpace(s)
	return strings.TrimSpace(s[strings.LastIndexByte(s, '\n')+1:])
}

// ShellQuote makes s one word for a shell (POSIX Shell Command Language, section 2.2.2).
func ShellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
