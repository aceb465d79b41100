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

// restore resets the kernel parameters that have left the manifest to their original values, and deletes them from saved. It does not
// reset a value that a reboot or another program has changed since. Both maps are keyed by the path below /proc/sys.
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
