// Package auditchain defines and verifies the hash chain of an audit trail.
//
// A trail consists of JSON lines. The field "previous" of each record is the hex SHA-256 of the preceding record's line, without its
// newline. Lines that are not valid records, such as a partial line left by a power loss, are not part of the chain. The hash of the
// last record, called the head, therefore commits to all earlier records. The hashes use no secret key, so only somebody who saved an
// earlier head can detect that the whole chain was rewritten.
package auditchain

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"

	"github.com/provisionr/provisionr/internal/errs"
)

// MaxLine is the maximum length of a line, in bytes.
const MaxLine = 1 << 20

// Hash returns the hash of a line, which the next record stores in its field "previous".
func Hash(line []byte) string {
	sum := sha256.Sum256(line)
	return hex.EncodeToString(sum[:])
}

// Lines returns a scanner over the lines of a trail.
func Lines(r io.Reader) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, MaxLine)
	return lines
}

type chainFields struct{ Time, Previous string }

func parse(line []byte) (l chainFields, isRecord bool) {
	err := json.Unmarshal(line, &l)
	return l, err == nil
}

// Head returns the hash of the last record, or "" if there is none. It verifies nothing.
func Head(r io.Reader) (head string, err error) {
	data, err := io.ReadAll(r)
	for line := range bytes.Lines(data) {
		if _, ok := parse(line); ok {
			head = Hash(bytes.TrimSuffix(line, []byte("\n")))
		}
	}
	return head, err
}

// Summary describes an intact chain.
type Summary struct {
	// Records counts the records, and Damaged the other lines.
	Records, Damaged int
	// Since is the time of the first record, and Head the hash of the last.
	Since, Head string
}

// Verify checks that each record contains the hash of the record before it. If anchor is not empty, it is a head that was saved
// earlier, and one of the records must have that hash. A broken chain is an error of kind errs.Conflict.
func Verify(r io.Reader, anchor string) (s Summary, err error) {
	const hint = "compare the trail with an earlier export; a power loss can also lose the last few seconds"
	anchored := anchor == ""
	lines := Lines(r)
	for lines.Scan() {
		record, ok := parse(lines.Bytes())
		switch {
		case !ok:
			s.Damaged++
			continue
		case s.Records == 0:
			s.Since = record.Time
		case record.Previous != s.Head:
			return s, errs.New(errs.Conflict, "the audit trail is broken before line %d (%.40q): records were changed, added or removed",
				s.Records+s.Damaged+1, record.Time).WithHint(hint)
		}
		s.Records++
		s.Head = Hash(lines.Bytes())
		anchored = anchored || anchor == s.Head
	}
	switch {
	case lines.Err() != nil:
		return s, lines.Err()
	case s.Records == 0:
		return s, errs.New(errs.Conflict, "the audit trail has no records").WithHint("`provisionr audit export SERVER` writes a file that can be verified")
	case !anchored:
		return s, errs.New(errs.Conflict, "the audit trail does not contain the record %s: it was truncated or rewritten, or that record has expired", anchor).WithHint(hint)
	}
	return s, nil
}
