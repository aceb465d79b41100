package transfer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"time"
)

// quietFor is how long a file on the old machine must have been unchanged for its checksum to be cached. The delay covers direct writes
// that are still in flight although /proc shows no descriptor for them.
const quietFor = time.Minute

// A listingLine is one JSON line in the list of checksums that the old machine sends to its replacement, to verify a copied file
// system. The last line has only End and, if the listing failed, Error.
type listingLine struct {
	// Name is not a string, because it need not be UTF-8.
	Name  []byte `json:"name,omitempty"`
	Sum   []byte `json:"sum,omitempty"`
	End   bool   `json:"end,omitempty"`
	Error string `json:"error,omitempty"`
}

// list runs on the old machine. It sends the name and checksum of each regular file below path, one JSON line each. key is the secret
// with which both machines compute their checksums.
func (r Rsync) list(ctx context.Context, j Job, path, key string, to io.Writer) error {
	buffered := bufio.NewWriter(to)
	lines, last := json.NewEncoder(buffered), listingLine{End: true}
	files := scan{key: key, live: j.Order.GetFinal() == 0, quietFor: cmp.Or(r.quietFor, quietFor), found: func(f file) error {
		if err := lines.Encode(listingLine{Name: []byte(f.name), Sum: f.sum[:]}); err != nil || !f.wasRead {
			return err
		}
		return buffered.Flush() // Both machines can then read their next file at the same time.
	}}
	files.warn = func(reason string) { j.warnOfReading(path, "on the old machine "+reason) }
	if err := files.run(ctx, j.Checksums, filepath.Join(r.Root, path)); err != nil {
		last.Error = err.Error()
	}
	return cmp.Or(lines.Encode(last), buffered.Flush())
}

// listing reads what list sends.
type listing struct {
	lines *bufio.Scanner
	// current is the last line that was read, and count the number of files up to there.
	current listingLine
	count   int
}

// skipWhile reads on until it comes to the end, or to a name that is not to be skipped.
func (l *listing) skipWhile(skip func(name string) bool) error {
	for !l.current.End && skip(string(l.current.Name)) {
		if !l.lines.Scan() {
			return fmt.Errorf("cannot get the old machine's checksums: %w", cmp.Or(l.lines.Err(), io.ErrUnexpectedEOF))
		}
		l.current = listingLine{}
		switch err := json.Unmarshal(l.lines.Bytes(), &l.current); {
		case err != nil:
			return fmt.Errorf("cannot get the old machine's checksums: %w", err)
		case l.current.Error != "":
			return fmt.Errorf("on the old machine: %s", l.current.Error)
		case !l.current.End:
			l.count++
		}
	}
	return nil
}
