package command

import (
	"fmt"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
)

// maxPaths bounds NAME.paths, which has the hashes of AlsoRunOn at the last success.
const maxPaths = 4 << 20

func (c *command) loadPaths() (hashes map[string]string, err error) {
	err = conffile.LoadJSON(c.host, c.file(".paths").Path, maxPaths, &hashes)
	return hashes, err
}

func (c *command) savePaths(hashes map[string]string) error {
	return conffile.SaveJSON(c.host, c.file(".paths").Path, hashes)
}

// Baseline implements converge.Baselined.
func (c *command) Baseline() error {
	was, err := c.loadPaths()
	if err != nil {
		return err
	}
	return starts.Complete(c.host, was, c.want.AlsoRunOn, c.savePaths)
}

// comparePaths sets a job's paths and moved. A path that has left the list counts once it is removed or restored.
func (c *command) comparePaths(j *job) error {
	was, err := c.loadPaths()
	if err != nil || !c.want.Reruns {
		return err
	}
	if j.paths, err = starts.Hash(c.host, slices.AppendSeq(slices.Clone(c.want.AlsoRunOn), maps.Keys(was))); err != nil {
		return err
	}
	if j.moved = !maps.Equal(was, j.paths); j.moved {
		j.attempt = starts.Sum(fmt.Appendf(nil, "%q %q", j.attempt, j.paths))
	}
	maps.DeleteFunc(j.paths, func(path, _ string) bool { return !slices.Contains(c.want.AlsoRunOn, path) })
	return nil
}
