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
	// MinLength is that of the shortest text that is masked. Shorter ones, like "}", match everywhere.
	MinLength   = 4
	labelPrefix = "[secret "
	// minEncoded and maxEncoded bound the secrets whose encodings are masked too, in bytes.
	minEncoded = 6
	maxEncoded = 4096
)

// Set maps texts to their replacements.
type Set map[string]string

// Add masks each line of a secret, and the whole of it in base64 and as URLs, JSON and shells escape it.
func (s Set) Add(name, value string) {
	label := labelPrefix + name + "]"
	texts := strings.Split(value, "\n")
	for _, line := range texts {
		if line = strings.TrimSpace(line); strings.HasSuffix(line, "=") && !isEmptySetting(line) {
			texts = append(texts, strings.TrimRight(line, "=")) // A parser of NAME=VALUE quotes it without its padding.
		}
	}
	if whole := strings.TrimSpace(value); len(whole) >= minEncoded && len(whole) <= maxEncoded {
		texts = append(texts, encodings(whole)...)
	}
	// With its label in the set, masking twice does no harm even if a secret occurs in its own name.
	for _, text := range append(texts, label) {
		if text = strings.TrimSpace(text); len(text) >= MinLength {
			s[text] = label
		}
	}
}

var wordsAndEquals = regexp.MustCompile(`^([A-Za-z]{1,14}[_. -]+)*[A-Za-z]{0,14}=$`)

// isEmptySetting reports whether a line is like VERBOSE=, whose name is no secret. In doubt it is a secret with padding.
func isEmptySetting(line string) bool {
	couldBeBase64 := len(line)%4 == 0 && line != strings.ToUpper(line) && line != strings.ToLower(line)
	return wordsAndEquals.MatchString(line) && !couldBeBase64
}

func encodings(value string) []string {
	all := []string{
		inJSON(value), url.QueryEscape(value), url.PathEscape(value), strings.ReplaceAll(value, "'", `'\''`),
		strings.ReplaceAll(value, "'", `'"'"'`), backslashed(value, "\"$`\\"), backslashed(value, " !\"$&'()*,;<>?[\\]^`{|}"),
		base64.StdEncoding.EncodeToString([]byte(value)), base64.StdEncoding.EncodeToString([]byte(value + "\n")),
	}
	// Within a longer text, such as USER:PASSWORD, it has one of three alignments, and shares its outer digits with its neighbours.
	for shift := range 3 {
		digits := base64.StdEncoding.EncodeToString(append(make([]byte, shift), value...))
		all = append(all, digits[(8*shift+5)/6:8*(shift+len(value))/6])
	}
	return all
}

func inJSON(text string) string {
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
		all[inJSON(text)] = label
		for _, comma := range []string{",", ", "} { // It depends on the version of systemd.
			all[inNumbers(text, comma)] = inNumbers(label, comma)
		}
	}
	return all
}

func inNumbers(text, comma string) string {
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

// Label returns the first mask in a text, or "".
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

// ReplaceClipped is Replace for a text that may have been cut within a secret. It also drops the beginning of one before "...".
func (s Set) ReplaceClipped(text string) string {
	parts := strings.Split(s.Replace(text), "...")
	for i, part := range parts[:len(parts)-1] {
		w := s.Writer(io.Discard)
		_, _ = io.WriteString(w, part)
		if len(w.held) >= MinLength {
			parts[i] = part[:len(part)-len(w.held)]
		}
	}
	return strings.Join(parts, "...")
}

// Writer masks a stream, however it is split into writes. It holds back only an end that may be the beginning of a secret.
type Writer struct {
	to  io.Writer
	set Set
	// byFirst lists the texts by their first byte, longest first, because one may begin with another.
	byFirst [256][][]byte
	held    []byte
}

// Writer returns a writer that masks what the set has now. The caller closes it.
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

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.held = append(w.held, p...)
	return len(p), w.pass(false)
}

// Close passes on what was held back.
func (w *Writer) Close() error { return w.pass(true) }

func (w *Writer) pass(last bool) error {
	rest, out := w.held, make([]byte, 0, len(w.held))
	for len(rest) > 0 {
		text, undecided := w.match(rest, last)
		if undecided {
			break
		}
		if text == nil {
			out, rest = append(out, rest[0]), rest[1:]
		} else {
			out, rest = append(out, w.set[string(text)]...), rest[len(text):]
		}
	}
	w.held = append(w.held[:0], rest...)
	_, err := w.to.Write(out)
	return err
}

// match returns the longest text with which data begins, or reports that this depends on what follows.
func (w *Writer) match(data []byte, last bool) (text []byte, undecided bool) {
	for _, text := range w.byFirst[data[0]] {
		switch {
		case bytes.HasPrefix(data, text):
			return text, false
		case !last && bytes.HasPrefix(text, data):
			return nil, true
		}
	}
	return nil, false
}
