package host

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/provisionr/provisionr/internal/text/mask"
)

const (
	// SecretsDir has the values of the pool's secrets, each in a file s-NAME.REVISION.
	SecretsDir = "/var/lib/provisionr-agent/secrets"
	// earlierSecretsPath has the [mask.Digests] of the values that were removed from SecretsDir.
	earlierSecretsPath = "/var/lib/provisionr-agent/earlier-secrets.json"
)

// Masks returns what removes from text all secrets that the host has, or has had.
func (h Host) Masks() mask.Masker {
	// In this order, a value that is being removed is in at least one of the two.
	present := h.PresentMasks()
	earlier, _ := h.earlierSecrets() // Output is more useful with the present secrets masked than withheld.
	return mask.Masker{Set: present, Earlier: earlier.Finder()}
}

// PresentMasks returns the masks of the values in SecretsDir. It is cheaper than [Host.Masks].
func (h Host) PresentMasks() mask.Set {
	masks := mask.Set{}
	entries, _ := os.ReadDir(path.Join(h.Root, SecretsDir)) // A pool without secrets has no directory.
	for _, e := range entries {
		_ = h.addMasks(masks, e.Name()) // The file may have been removed meanwhile.
	}
	return masks
}

func (h Host) addMasks(masks mask.Set, file string) error {
	name, ok := strings.CutPrefix(strings.TrimSuffix(file, path.Ext(file)), "s-")
	value, err := h.ReadFile(path.Join(SecretsDir, file))
	if ok && err == nil {
		masks.Add(name, string(value))
	}
	return err
}

// RetireSecret removes a file from SecretsDir, and keeps digests of its value. Logs outlive a secret, and so may a process that has it.
func (h Host) RetireSecret(file string) error {
	masks := mask.Set{}
	earlier, err := h.earlierSecrets()
	if err := errors.Join(err, h.addMasks(masks, file)); err != nil {
		return err
	}
	earlier.Add(masks)
	content, err := json.Marshal(earlier)
	if err != nil {
		return err
	}
	if err := h.WriteFile(earlierSecretsPath, content, Attributes{Mode: 0o600}); err != nil {
		return err
	}
	return h.Remove(path.Join(SecretsDir, file))
}

// earlierSecrets treats a damaged file as empty, because it must not keep old values from being removed.
func (h Host) earlierSecrets() (digests mask.Digests, err error) {
	content, err := h.ReadFile(earlierSecretsPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return mask.Digests{}, err
	}
	if json.Unmarshal(content, &digests) != nil {
		return mask.Digests{}, nil
	}
	return digests, nil
}
