// Package strays removes the agent's files that are no longer desired. It recognizes them by directory and name.
package strays

import (
	"context"
	"errors"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
)

// Place is a directory and the path.Match pattern of the agent's files in it.
type Place struct{ Dir, Pattern string }

// Files is a resource that removes unlisted files.
type Files struct {
	host   *host.Host
	name   string
	what   string
	listed map[string]bool
	places []Place
}

// New returns the resource. What describes the files in a diff. Listed holds the names to keep, and may be filled later.
func New(h *host.Host, name, what string, listed map[string]bool, places ...Place) *Files {
	return &Files{h, name, what, listed, places}
}

// Name implements converge.Resource.
func (f *Files) Name() string { return f.name }

// Triggers implements converge.Triggered, because a stray file may grant access.
func (f *Files) Triggers() []converge.Trigger {
	var list []converge.Trigger
	for _, p := range f.places {
		list = append(list, converge.Trigger{Kind: converge.OnFile, Name: p.Dir})
	}
	return list
}

func (f *Files) find() ([]string, error) {
	var stray []string
	for _, p := range f.places {
		names, err := conffile.List(f.host, p.Dir, p.Pattern)
		if err != nil {
			return nil, err
		}
		for _, n := range names {
			if !f.listed[n] {
				stray = append(stray, p.Dir+"/"+n)
			}
		}
	}
	return stray, nil
}

// Check implements converge.Resource.
func (f *Files) Check(context.Context) (converge.Diff, error) {
	stray, err := f.find()
	if err != nil || len(stray) == 0 {
		return converge.Diff{}, err
	}
	return converge.Diff{Text: textdiff.Bound(f.what + " that are not listed: " + strings.Join(stray, ", "))}, nil
}

// Apply implements converge.Resource.
func (f *Files) Apply(context.Context) error {
	stray, err := f.find()
	for _, path := range stray {
		err = errors.Join(err, conffile.Remove(f.host, path))
	}
	return err
}
