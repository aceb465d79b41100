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

// originalsPath stores the original values of parameters, by file. If it is corrupt, a parameter that leaves the manifest keeps its
// value until the next boot.
const originalsPath = conffile.StateDir + "/sysctl.json"

// savedValue holds a parameter's original value and the one that the agent set.
type savedValue struct {
	Was string `json:"was"`
	Set string `json:"set"`
}

// restore resets unlisted parameters to their original values, unless a reboot or another program has changed them since.
func (r *parameters) restore(saved map[string]savedValue, listed map[string]bool) error {
	root, err := r.host.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	var failed error
	for _, file := range slices.Sorted(maps.Keys(saved)) {
		if listed[file] {
			continue
		}
		now, err := root.ReadFile(procPath + "/" + file)
		if err == nil && sameValue(strings.TrimSpace(string(now)), saved[file].Set) {
			err = setIn(root, file, saved[file].Was)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
			continue
		}
		delete(saved, file)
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
