package resource

import (
	"context"
	"errors"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
)

// Strays is a resource that deletes the files that the agent wrote for entries that have since left the manifest. The files are
// recognized by their names. For example, with Pattern "provisionr-*.conf", it deletes provisionr-floppy.conf unless that name is in
// Listed, and never touches local.conf.
type Strays struct {
	Host *host.Host
	// Kind begins the resource's name, and What describes the files in a diff.
	Kind, What string
	// The agent's files are those in Dirs that match Pattern, as in path.Match.
	Dirs    []string
	Pattern string
	// Listed holds the names to keep.
	Listed map[string]bool
}

// Name implements converge.Resource.
func (f *Strays) Name() string { return f.Kind + "/strays" }

// Traits implements converge.Resource. A stray file may grant access.
func (f *Strays) Traits() converge.Traits {
	return converge.Traits{Triggers: OnFiles(f.Dirs...)}
}

func (f *Strays) find() ([]string, error) {
	var stray []string
	for _, dir := range f.Dirs {
		names, err := conffile.List(f.Host, dir, f.Pattern)
		if err != nil {
			return nil, err
		}
		for _, n := range names {
			if !f.Listed[n] {
				stray = append(stray, dir+"/"+n)
			}
		}
	}
	return stray, nil
}

// Check implements converge.Resource.
func (f *Strays) Check(context.Context) (converge.Change, error) {
	stray, err := f.find()
	if err != nil || len(stray) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{Diff: textdiff.Bound(f.What + " that are not listed: " + strings.Join(stray, ", "))}, nil
}

// Apply implements converge.Resource.
func (f *Strays) Apply(context.Context) error {
	stray, err := f.find()
	for _, path := range stray {
		err = errors.Join(err, conffile.Remove(f.Host, path))
	}
	return err
}
