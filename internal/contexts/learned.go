package contexts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// learnedFile lies beside the context file, which is the user's alone.
const learnedFile = "learned.json"

// Learned is the cluster information reported by a context's servers. It lets the CLI find and authenticate the cluster after the
// context's own servers are gone or have certificates from a newer authority.
type Learned struct {
	// Servers are HOST:PORT of the API of all members.
	Servers []string `json:"servers"`
	// CA are the certificates of the cluster's authorities, in PEM.
	CA string `json:"ca"`
	// At is when they said so.
	At time.Time `json:"at"`
}

// key tells contexts apart that have the same name one after the other.
func (c *Context) key() string {
	key := c.Name
	for _, s := range c.Servers {
		key += " " + s
	}
	return key
}

// Learned returns what was learned, if anything was that can be read.
func (c *Context) Learned() Learned { return learned(c.dir)[c.key()] }

func learned(dir string) map[string]Learned {
	all := map[string]Learned{}
	data, err := os.ReadFile(filepath.Join(dir, learnedFile))
	if dir == "" || err != nil || json.Unmarshal(data, &all) != nil {
		return map[string]Learned{}
	}
	return all
}

// Learn remembers what the servers of the context say. What other contexts learned at the same moment may be lost: they learn it again.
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
	return replace(filepath.Join(c.dir, learnedFile), data)
}
