// Package mask replaces secrets by their names in what programs print. It guards against accidents: a program that is given a secret
// can always encode it in a way that is not recognised.
package mask

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const (
	// MinLength is the length of the shortest text that is masked. Shorter texts, like "}", would match everywhere.
	MinLength   = 4
	labelPrefix = "[secret "
	// Encoded forms are masked only for secrets whose length in bytes is between minEncoded and maxEncoded.
	minEncoded = 6
	maxEncoded = 4096
)

// Set maps each text to mask to the label that replaces it, such as "[secret db-password]".
type Set map[string]string

// Add registers a secret. Each of its lines is masked, and so is the whole value in base64 and in its escaped forms for URLs, JSON and
// shells.
func (s Set) Add(name, value string) {
	label := labelPrefix + name + "]"
	texts := strings.Split(value, "\n")
	for _, line := range texts {
		if line = strings.TrimSpace(line); strings.HasSuffix(line, "=") && !isEmptySetting(line) {
			texts = append(texts, strings.TrimRight(line, "=")) // A NAME=VALUE parser would print the line without its "=" padding.
		}
	}
	if whole := strings.TrimSpace(value); len(whole) >= minEncoded && len(whole) <= maxEncoded {
		texts = append(texts, encodings(whole)...)
	}
	// The label maps to itself, so that masking is idempotent even if the secret's value occurs in its name.
	for _, text := range append(texts, label) {
		if text = strings.TrimSpace(text); len(text) >= MinLength {
			s[text] = label
		}
	}
}

var wordsAndEquals = regexp.MustCompile(`^([A-Za-z]{1,14}[_. -]+)*[A-Za-z]{0,14}=$`)

// isEmptySetting reports whether a line is an empty assignment such as "VERBOSE=", whose name is not secret. An ambiguous line is
// treated as a secret with base64 padding.
func isEmptySetting(line string) bool {
	couldBeBase64 := len(line)%4 == 0 && line != strings.ToUpper(line) && line != strings.ToLower(line)
	return wordsAndEquals.MatchString(line) && !couldBeBase64
}

func encodings(value string) []string {
	all := []string{
		jsonEscaped(value), url.QueryEscape(value), url.PathEscape(value), strings.ReplaceAll(value, "'", `'\''`),
		strings.ReplaceAll(value, "'", `'"'"'`), backslashed(value, "\"$`\\"), backslashed(value, " !\"$&'()*,;<>?[\\]^`{|}"),
		base64.StdEncoding.EncodeToString([]byte(value)), base64.StdEncoding.EncodeToString([]byte(value + "\n")),
	}
	// If the value is base64-encoded as part of a longer text, such as USER:PASSWORD, it has one of three alignments. For each, mask
	// the base64 digits that depend only on the value and not on the neighbouring bytes.
	for shift := range 3 {
		digits := base64.StdEncoding.EncodeToString(append(make([]byte, shift), value...))
		all = append(all, digits[(8*shift+5)/6:8*(shift+len(value))/6])
	}
	return all
}

func jsonEscaped(text string) string {
	var quoted strings.Builder
	encoder := json.NewEncoder(&quoted)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // Any string can be encoded.
	return strings.TrimSuffix(quoted.String()[1:], "\"\n")
}

// ForJournal returns a set that also masks the JSON of journalctl, where a message with control characters is an array of bytes.
func (s Set) ForJournal() Set {
	all := maps.Clone(s)
	for text, label := range s {
		all[jsonEscaped(text)] = label
		for _, comma := range []string{",", ", "} { // The separator depends on the version of systemd.
			all[decimalBytes(text, comma)] = decimalBytes(label, comma)
		}
	}
	return all
}

func decimalBytes(text, comma string) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint([]byte(text)), "[]"), " ", comma)
}

// backslashed escapes characters as bash does between double quotes, or in printf %q.
func backslashed(value, characters string) string {
	var pairs []string
	for _, c := range characters {
		pairs = append(pairs, string(c), `\`+string(c))
	}
	return strings.NewReplacer(pairs...).Replace(value)
}

// Label returns the first "[secret NAME]" label in a text, or "".
func Label(text string) string {
	_, rest, _ := strings.Cut(text, labelPrefix)
	if name, _, ok := strings.Cut(rest, "]"); ok && !strings.ContainsAny(name, " \n") {
		return labelPrefix + name + "]"
	}
	return ""
}

// Name returns the name of the secret in a label.
func Name(label string) string {
	return strings.TrimSuffix(strings.TrimPrefix(label, labelPrefix), "]")
}

// Replace masks a whole text.
func (s Set) Replace(text string) string {
	var masked strings.Builder
	w := s.Writer(&masked)
	_, _ = io.WriteString(w, text) // A Builder does not fail.
	_ = w.Close()
	return masked.String()
}

// ReplaceClipped is like Replace for a text that may have been truncated in the middle of a secret. It also removes a prefix of a
// secret that stands directly before "...".
func (s Set) ReplaceClipped(text string) string {
	parts := strings.Split(s.Replace(text), "...")
	for i, part := range parts[:len(parts)-1] {
		w := s.Writer(io.Discard)
		_, _ = io.WriteString(w, part)
		// The bytes that the writer still buffers are the beginning of a secret.
		if len(w.pending) >= MinLength {
			parts[i] = part[:len(part)-len(w.pending)]
		}
	}
	return strings.Join(parts, "...")
}

// Writer masks a stream, even if a secret is split across writes. It buffers only trailing bytes that may be the beginning of a secret.
type Writer struct {
	to  io.Writer
	set Set
	// byFirst lists the texts by their first byte, longest first, because one may begin with another.
	byFirst [256][][]byte
	earlier *Finder
	pending []byte
}

// Writer returns a writer that masks the set's current texts. The caller must close it.
func (s Set) Writer(to io.Writer) *Writer {
	w := &Writer{to: to, set: Set{}}
	w.Include(s)
	return w
}

// Include masks the texts of another set too from now on.
func (w *Writer) Include(s Set) {
	maps.Copy(w.set, s)
	clear(w.byFirst[:])
	for _, text := range slices.SortedFunc(maps.Keys(w.set), func(a, b string) int { return cmp.Compare(len(b), len(a)) }) {
		if text != "" {
			w.byFirst[text[0]] = append(w.byFirst[text[0]], []byte(text))
		}
	}
}

// IncludeEarlier masks the secrets of a finder too from now on. It replaces any other finder. The writer then holds back the end of an
// unfinished line, because a digest does not tell how its secret begins.
func (w *Writer) IncludeEarlier(f *Finder) { w.earlier = f }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.pending = append(w.pending, p...)
	return len(p), w.flush(false)
}

// Close writes out the buffered bytes.
func (w *Writer) Close() error { return w.flush(true) }

// flush masks and writes the pending bytes. Unless atEOF is set, it keeps a trailing partial match for the next call.
func (w *Writer) flush(atEOF bool) error {
	found, held := w.earlier.Find(w.pending), 0
	maps.DeleteFunc(found, func(text, _ string) bool { return w.set[text] != "" })
	if len(found) > 0 {
		w.Include(found)
	}
	if !atEOF {
		held = w.earlier.undecided(w.pending)
	}
	rest, out := w.pending, make([]byte, 0, len(w.pending))
	for len(rest) > held {
		text, undecided := w.match(rest, atEOF)
		if undecided {
			break
		}
		if text == nil {
			out, rest = append(out, rest[0]), rest[1:]
		} else {
			out, rest = append(out, w.set[string(text)]...), rest[len(text):]
		}
	}
	w.pending = append(w.pending[:0], rest...)
	_, err := w.to.Write(out)
	return err
}

// match returns the longest masked text that is a prefix of data. It reports undecided if more input is needed to tell.
func (w *Writer) match(data []byte, atEOF bool) (text []byte, undecided bool) {
	for _, text := range w.byFirst[data[0]] {
		switch {
		case bytes.HasPrefix(data, text):
			return text, false
		case !atEOF && bytes.HasPrefix(text, data):
			return nil, true
		}
	}
	return nil, false
}
