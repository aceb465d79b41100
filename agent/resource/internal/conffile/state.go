package conffile

import (
	"encoding/json"
	"errors"
	"io/fs"
	"reflect"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// ReadOptional is like Read, but treats a missing file as empty.
func ReadOptional(h *host.Host, name string, max int64) ([]byte, error) {
	content, err := Read(h, name, max)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return content, err
}

// LoadJSON replaces the value that v points to with a state file's content. A missing, corrupt or null file leaves the value unchanged.
func LoadJSON(h *host.Host, name string, max int64, v any) error {
	content, err := ReadOptional(h, name, max)
	if err != nil || len(content) == 0 {
		return err
	}
	// Decode into a new value, because Unmarshal can fail halfway.
	target := reflect.ValueOf(v).Elem()
	if decoded := reflect.New(target.Type()); json.Unmarshal(content, decoded.Interface()) == nil && !decoded.Elem().IsZero() {
		target.Set(decoded.Elem())
	}
	return nil
}

// SaveJSON writes a state file that only the agent can read. For an empty map it removes the file.
func SaveJSON(h *host.Host, name string, v any) error {
	if m := reflect.ValueOf(v); m.Kind() == reflect.Map && m.Len() == 0 {
		return Remove(h, name)
	}
	content, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return Apply(h, &File{Path: name, Content: append(content, '\n'), Mode: 0o600})
}

// Rewrite replaces a file's content and keeps its mode and owner.
func Rewrite(h *host.Host, name string, content []byte) error {
	f, err := Edited(h, name, content)
	if err != nil {
		return err
	}
	return Apply(h, &f)
}

// RemoveAll deletes a directory tree. A missing one is not an error.
func RemoveAll(h *host.Host, name string) error {
	dir, base, err := Parent(h, name, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.RemoveAll(base)
}

// WithLine returns text with the line appended, unless it is already present.
func WithLine(text, line string) []byte {
	for l := range strings.Lines(text) {
		if strings.TrimSpace(l) == line {
			return []byte(text)
		}
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return []byte(text + line + "\n")
}

// UpstreamsPath lists the DNS servers that the machine used before ours, one address a line.
const UpstreamsPath = StateDir + "/upstreams"
