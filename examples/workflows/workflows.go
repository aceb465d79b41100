// Package workflows embeds the workflows that come with the command line, ready to install.
package workflows

import (
	"embed"
	"io/fs"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

//go:embed *.yaml
var files embed.FS

// Workflow describes a built-in workflow.
type Workflow struct{ Name, Description string }

// All returns the built-in workflows, sorted by name.
func All() ([]Workflow, error) {
	names, err := fs.Glob(files, "*.yaml")
	if err != nil {
		return nil, err
	}
	var all []Workflow
	for _, name := range names {
		data, err := files.ReadFile(name)
		if err != nil {
			return nil, err
		}
		objects, err := spec.Parse(name, data)
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			all = append(all, Workflow{Name: spec.Name(o), Description: o.GetWorkflow().GetSpec().GetDescription()})
		}
	}
	return all, nil
}

// Read returns the manifest of a built-in workflow.
func Read(name string) ([]byte, error) { return files.ReadFile(strings.ToLower(name) + ".yaml") }
