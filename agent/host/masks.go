package host

import (
	"os"
	"path"
	"strings"

	"github.com/provisionr/provisionr/internal/text/mask"
)

// SecretsDir has the values of the pool's secrets, each in a file s-NAME.REVISION.
const SecretsDir = "/var/lib/provisionr-agent/secrets"

// Masks returns a set that redacts from text all secrets that are stored on the host, including old revisions.
func (h Host) Masks() mask.Set {
	masks := mask.Set{}
	entries, _ := os.ReadDir(path.Join(h.Root, SecretsDir)) // A pool without secrets has no directory.
	for _, e := range entries {
		name, ok := strings.CutPrefix(strings.TrimSuffix(e.Name(), path.Ext(e.Name())), "s-")
		if value, err := h.ReadFile(path.Join(SecretsDir, e.Name())); ok && err == nil {
			masks.Add(name, string(value))
		}
	}
	return masks
}
