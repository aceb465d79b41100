package sysctl

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// beforePath stores the original values of parameters, by file. If it is corrupt, unlisted values stay until the next boot.
const beforePath = conffile.StateDir + "/sysctl.json"

// before holds a parameter's original value and the one that the agent set.
type before struct {
	Was string `json:"was"`
	Set string `json:"set"`
}

// restore resets unlisted parameters to their original values, unless a reboot or another program has changed them since.
func (r *parameters) restore(noted map[string]before, listed map[string]bool) error {
	root, err := r.host.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	var failed error
	for _, file := range slices.Sorted(maps.Keys(noted)) {
		if listed[file] {
			continue
		}
		now, err := root.ReadFile(procPath + "/" + file)
		if err == nil && sameValue(strings.TrimSpace(string(now)), noted[file].Set) {
			err = setIn(root, file, noted[file].Was)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
			continue
		}
		delete(noted, file)
	}
	return failed
}

func setIn(root *os.Root, file, value string) error {
	sys, err := root.OpenRoot(procPath)
	if err != nil {
		return err
	}
	defer sys.Close()
	return set(sys, parameter{name: file, value: value}, file)
}
