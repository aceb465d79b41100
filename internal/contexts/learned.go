package contexts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// learnedFile is separate from the context file, which changes only at the user's request.
const learnedFile = "learned.json"

// Learned is the cluster information reported by a context's servers. It lets the CLI find and authenticate the cluster after the
// context's own servers are gone or have certificates from a newer authority.
type Learned struct {
	// Servers are the API addresses of all members, as HOST:PORT.
	Servers []string `json:"servers"`
	// CA holds the cluster's CA certificates in PEM.
	CA string `json:"ca"`
	// At is when the servers reported this.
	At time.Time `json:"at"`
}

// key distinguishes a context from an earlier one with the same name.
func (c *Context) key() string {
	key := c.Name
	for _, s := range c.Servers {
		key += " " + s
	}
	return key
}

// Learned returns the cached cluster information, or the zero value if it cannot be read.
func (c *Context) Learned() Learned { return learned(c.dir)[c.key()] }

func learned(dir string) map[string]Learned {
	all := map[string]Learned{}
	data, err := os.ReadFile(filepath.Join(dir, learnedFile))
	if dir == "" || err != nil || json.Unmarshal(data, &all) != nil {
		return map[string]Learned{}
	}
	return all
}

// Learn caches cluster information. A concurrent update for another context may be lost, and is then fetched again.
func (c *Context) Learn(l Learned) error {
	if c.dir == "" {
		return nil
	}
	all := learned(c.dir)
	all[c.key()] = l
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return writePrivate(filepath.Join(c.dir, learnedFile), data)
}
