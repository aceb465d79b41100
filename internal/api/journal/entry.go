package journal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/text"
)

const (
	// maxMessage is the length in bytes at which a message is truncated.
	maxMessage = 4 << 10
	// maxEntry is the size in bytes of the largest entry that is decoded. It has room for a line of 48 KiB, which is journald's limit,
	// written as a JSON array of numbers.
	maxEntry = 256 << 10
)

// Priorities of entries (syslog(3)). Lower is more severe.
const (
	Error   = 3
	Warning = 4
	info    = 6
)

// Entry is an entry of the systemd journal. Terminal escape codes have been removed from its text.
type Entry struct {
	// Cursor is empty for an entry that could not be read.
	Cursor          string
	Time            time.Time
	Priority        int
	Source, Message string
}

// Decoder reads the output of [Query.JSON], which arrives in pieces of any size.
type Decoder struct{ line []byte }

// Decode consumes the next piece of output and returns the entries that it completes. An unfinished line is buffered for the next call.
func (d *Decoder) Decode(piece []byte) (entries []Entry) {
	for part := range bytes.Lines(piece) {
		d.line = append(d.line, part[:min(len(part), maxEntry-len(d.line))]...)
		if !bytes.HasSuffix(part, []byte("\n")) {
			break
		}
		if bytes.HasPrefix(d.line, []byte("{")) { // Some versions print remarks such as "-- No entries --" in every format.
			entries = append(entries, decode(d.line))
		}
		d.line = d.line[:0]
	}
	return entries
}

func decode(line []byte) Entry {
	var raw struct {
		Cursor     field `json:"__CURSOR"`
		Time       field `json:"__REALTIME_TIMESTAMP"`
		Priority   field `json:"PRIORITY"`
		Identifier field `json:"SYSLOG_IDENTIFIER"`
		Program    field `json:"_COMM"`
		Message    field `json:"MESSAGE"`
	}
	if json.Unmarshal(line, &raw) != nil {
		return Entry{Time: time.Now().UTC(), Priority: Warning, Message: "[an entry is too long to show]"}
	}
	microseconds, _ := strconv.ParseInt(string(raw.Time), 10, 64)
	priority, err := strconv.Atoi(string(raw.Priority))
	if err != nil {
		priority = info
	}
	return Entry{
		Cursor: text.Head(string(raw.Cursor), 256), Time: time.UnixMicro(microseconds).UTC(), Priority: priority,
		Source:  text.Clip(text.Plain(string(cmp.Or(raw.Identifier, raw.Program))), 64),
		Message: text.Clip(strings.TrimRight(text.Plain(string(raw.Message)), "\n"), maxMessage),
	}
}

// field is a value in the journal's JSON format: a string, an array of bytes if it is not printable, or an array of those if the entry
// has the field more than once.
type field string

func (f *field) UnmarshalJSON(data []byte) error {
	var binary []byte
	var several []field
	switch {
	case json.Unmarshal(data, (*string)(f)) == nil:
	case json.Unmarshal(data, &binary) == nil:
		*f = field(binary)
	case json.Unmarshal(data, &several) == nil && len(several) > 0:
		*f = several[0]
	}
	return nil
}
