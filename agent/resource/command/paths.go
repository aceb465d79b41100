package command

import (
	"fmt"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
)

// maxPaths limits the size in bytes of a command's state file NAME.paths.
const maxPaths = 4 << 20

// loadPaths reads NAME.paths. AlsoRunOn lists files whose change makes a command's script run again, and NAME.paths maps each to the
// hash of its content when the script last succeeded.
func (c *command) loadPaths() (hashes map[string]string, err error) {
	err = conffile.LoadJSON(c.host, c.stateFile(".paths").Path, maxPaths, &hashes)
	return hashes, err
}

func (c *command) savePaths(hashes map[string]string) error {
	return conffile.SaveJSON(c.host, c.stateFile(".paths").Path, hashes)
}

// baseline records the current hashes of paths that are new in AlsoRunOn, so that adding a path does not
// by itself run the script.
func (c *command) baseline() error {
	was, err := c.loadPaths()
	if err != nil {
		return err
	}
	return starts.AddMissingHashes(c.host, was, c.want.AlsoRunOn, c.savePaths)
}

// comparePaths hashes the files whose change reruns the script, and sets j.paths and j.pathsChanged. A path that was dropped from the
// list is still compared, so its removal or restoration causes one more run.
func (c *command) comparePaths(j *job) error {
	was, err := c.loadPaths()
	if err != nil || !c.want.Reruns {
		return err
	}
	if j.paths, err = starts.Hash(c.host, slices.AppendSeq(slices.Clone(c.want.AlsoRunOn), maps.Keys(was))); err != nil {
		return err
	}
	// New content makes this a new attempt, so that an earlier failure does not keep the script from running.
	if j.pathsChanged = !maps.Equal(was, j.paths); j.pathsChanged {
		j.attempt = starts.Sum(fmt.Appendf(nil, "%q %q", j.attempt, j.paths))
	}
	maps.DeleteFunc(j.paths, func(path, _ string) bool { return !slices.Contains(c.want.AlsoRunOn, path) })
	return nil
}
