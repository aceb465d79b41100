package contexts

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// learnedFile is the name of the cache of [Learned] values. The cache is separate from the context file, which changes only at the
// user's request.
const learnedFile = "learned.json"

// Learned is the cluster information reported by a context's servers. It lets the CLI find and authenticate the cluster after the
// context's own servers are gone or have certificates from a newer authority.
type Learned struct {
	// Servers are the API addresses of all members, as HOST:PORT.
	Servers []string `json:"servers"`
	// CA holds the cluster's CA certificates in PEM.
	CA string `json:"ca"`
	// FeatureLevel is the cluster's feature level, which never falls.
	FeatureLevel uint32 `json:"featureLevel"`
	// At is when the servers reported this.
	At time.Time `json:"at"`
}

// cacheKey returns the context's key in the cache. The key includes the server addresses, to distinguish the context from an earlier
// one with the same name.
func (c *Context) cacheKey() string {
	return strings.Join(append([]string{c.Name}, c.Servers...), " ")
}

// Learned returns the cached cluster information, or the zero value if it cannot be read.
func (c *Context) Learned() Learned { return loadLearned(c.dir)[c.cacheKey()] }

// loadLearned reads the cache in dir. It returns an empty map if the cache is missing or invalid.
func loadLearned(dir string) map[string]Learned {
	var all map[string]Learned
	data, err := os.ReadFile(filepath.Join(dir, learnedFile))
	if dir == "" || err != nil || json.Unmarshal(data, &all) != nil || all == nil {
		return map[string]Learned{}
	}
	return all
}

// Learn caches cluster information. A concurrent update for another context may be lost, and is then fetched again.
func (c *Context) Learn(l Learned) error {
	if c.dir == "" {
		return nil
	}
	all := loadLearned(c.dir)
	all[c.cacheKey()] = l
	return saveLearned(c.dir, all)
}

// removeLearned removes the cache entries of all contexts, current or earlier, with the given name.
func removeLearned(dir, name string) error {
	all := loadLearned(dir)
	maps.DeleteFunc(all, func(key string, _ Learned) bool { return strings.HasPrefix(key+" ", name+" ") })
	return saveLearned(dir, all)
}

// saveLearned writes the cache, or removes its file if the cache is empty.
func saveLearned(dir string, all map[string]Learned) error {
	path := filepath.Join(dir, learnedFile)
	if len(all) == 0 {
		return os.RemoveAll(path)
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return writePrivate(path, data)
}
