package repo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/pkgconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	savedPath = conffile.StateDir + "/mirrors.json"
	maxSaved  = 16 << 20
	maxFile   = 1 << 20
)

// savedSource holds a source's original content and the hash of its rewritten form.
type savedSource struct {
	Original string `json:"original"`
	Written  string `json:"written"`
}

// mirrors points the system's sources at the network's mirrors.
type mirrors struct {
	host   *host.Host
	layout layout
	// pool is needed for its own sources, which stay as it gives them.
	pool *agentv1.PoolComponent
	// prefixes maps URI prefixes to their replacements.
	prefixes map[string]string
}

// Name implements converge.Resource.
func (m *mirrors) Name() string { return "proxy/mirrors" }

// Traits implements converge.Resource.
func (m *mirrors) Traits() converge.Traits {
	return converge.Traits{Triggers: resource.OnFiles(m.layout.sources, aptList)}
}

// Check implements converge.Resource.
func (m *mirrors) Check(context.Context) (converge.Change, error) {
	edits, _, err := m.plan()
	if err != nil {
		return converge.Change{}, err
	}
	text, err := conffile.CheckAll(m.host, edits...)
	return converge.Change{Diff: text}, err
}

// Apply implements converge.Resource. It saves the originals first. It changes nothing if apt would reject the result, as when two
// archives with different keys share a mirror.
func (m *mirrors) Apply(ctx context.Context) error {
	files, originals, err := m.plan()
	if err != nil {
		return err
	}
	if err := testTogether(ctx, m.host, m.layout, files); err != nil {
		return errs.New(errs.KindOf(err), "the system's sources stay as they were, without the network's package mirrors: %w", err).WithHint("%s", errs.HintOf(err))
	}
	if len(originals) > 0 {
		if err := conffile.SaveJSON(m.host, savedPath, originals); err != nil {
			return err
		}
	}
	if err := conffile.ApplyAll(m.host, files...); err != nil || len(originals) > 0 {
		return err
	}
	return conffile.Remove(m.host, savedPath)
}

// plan returns the required edits and the originals to save.
func (m *mirrors) plan() ([]file, map[string]savedSource, error) {
	was, err := m.loadOriginals()
	nothingToDo := len(was) == 0 && len(m.prefixes) == 0
	if err != nil || nothingToDo {
		return nil, nil, err
	}
	paths, err := m.files()
	if err != nil {
		return nil, nil, err
	}
	var edits []file
	originals := make(map[string]savedSource)
	for _, path := range paths {
		content, err := conffile.Read(m.host, path, maxFile)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		current := string(content)
		if strings.HasPrefix(current, header) || len(current) > maxFile || resource.GivesWhole(m.pool, path) {
			continue
		}
		original := current
		if old, ok := was[path]; ok && old.Written == digest(current) {
			original = old.Original
		}
		want := m.rewrite(original, m.listedLines(path)...)
		if want != original {
			originals[path] = savedSource{original, digest(want)}
		}
		if want != current {
			// Keep the mode, because sources may contain passwords.
			f, err := conffile.Edited(m.host, path, []byte(want))
			if err != nil {
				return nil, nil, err
			}
			edits = append(edits, f)
		}
	}
	return edits, originals, nil
}

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

// loadOriginals returns the saved sources by path. It treats a corrupt record as empty, so the current sources become the originals.
func (m *mirrors) loadOriginals() (was map[string]savedSource, err error) {
	err = conffile.LoadJSON(m.host, savedPath, maxSaved, &was)
	return was, err
}

// files are the system's sources; /etc/apt/mirrors has lists that sources of Debian's cloud images refer to.
func (m *mirrors) files() ([]string, error) {
	var paths []string
	places := [][2]string{{m.layout.sources, "*" + m.layout.ending}}
	if m.layout == aptLayout {
		paths = append(paths, aptList)
		places = append(places, [2]string{m.layout.sources, "*.list"}, [2]string{"/etc/apt/mirrors", "*.list"})
	}
	for _, p := range places {
		names, err := conffile.List(m.host, p[0], p[1])
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			paths = append(paths, p[0]+"/"+name)
		}
	}
	return paths, nil
}

// listedLines returns the lines that the pool's files add to a source.
func (m *mirrors) listedLines(path string) (lines []string) {
	for _, f := range m.pool.GetFiles() {
		if f.Path == path && f.GetParts() != nil {
			lines = append(lines, strings.Split(pkgconf.Text(f), "\n")...)
		}
	}
	return lines
}

// rewrite replaces URI prefixes in all lines except comments and the kept ones.
func (m *mirrors) rewrite(text string, kept ...string) string {
	keys := slices.SortedFunc(maps.Keys(m.prefixes), func(a, b string) int { return len(b) - len(a) })
	var b strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") || slices.Contains(kept, strings.TrimSuffix(line, "\n")) {
			b.WriteString(line)
			continue
		}
		for line != "" {
			end := strings.IndexAny(line, " \t\n=,")
			if end < 0 {
				end = len(line)
			}
			b.WriteString(m.uri(line[:end], keys))
			b.WriteString(line[end:min(end+1, len(line))])
			line = line[min(end+1, len(line)):]
		}
	}
	return b.String()
}

// uri replaces the first key that matches whole path elements at the start of word. Keys must be sorted longest first.
func (m *mirrors) uri(word string, keys []string) string {
	for _, key := range keys {
		rest, ok := strings.CutPrefix(word, key)
		if ok && (rest == "" || strings.HasSuffix(key, "/") || rest[0] == '/') {
			return m.prefixes[key] + rest
		}
	}
	return word
}
