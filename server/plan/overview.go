package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// OverviewOf returns the overview of a change, after adding one if there is none.
func OverviewOf(c *provisionrv1.Change) *provisionrv1.Overview {
	c.Overview = cmp.Or(c.Overview, &provisionrv1.Overview{})
	return c.Overview
}

// detail marks a sentence of a change's moves or warnings as one that a brief plan leaves out, and returns it.
func detail(c *provisionrv1.Change, sentence string) string {
	if o := OverviewOf(c); !slices.Contains(o.Details, sentence) {
		o.Details = append(o.Details, sentence)
	}
	return sentence
}

// describeFields marks the fields of a pool that get their default, and sums up those of a new pool.
func describeFields(c *provisionrv1.Change) {
	bare := state.ObjectOf(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: c.Name}, Spec: &provisionrv1.PoolSpec{}})
	spec.Default(bare)
	defaults, overview := byKey(spec.Diff(nil, bare), (*provisionrv1.FieldChange).GetPath), OverviewOf(c)
	var notable []*provisionrv1.FieldChange
	for _, f := range c.Fields {
		isDefault := f.After != "" && f.After == defaults[f.Path].GetAfter()
		if isDefault {
			overview.Defaults = append(overview.Defaults, f.Path)
		}
		// Where the machines run and who can reach their sshd matters even if nobody chose it.
		if !isDefault || f.Path == "spec.provider" || f.Path == "spec.firewall.sshFrom" {
			notable = append(notable, f)
		}
	}
	if c.Action == Create {
		overview.Summary = summarize(notable)
	}
}

// summarize reduces each list of a new pool to the names of its entries. Firewall rules and entries without names get a line each,
// with their settings.
func summarize(fields []*provisionrv1.FieldChange) (summary []*provisionrv1.FieldChange) {
	parts := map[string][]string{}
	for _, f := range fields {
		path, rest, _ := strings.Cut(f.Path, "[")
		part, setting, inList := strings.Cut(rest, "].")
		named := strings.Trim(part, "0123456789") != ""
		switch {
		case !inList:
			summary = append(summary, f)
			continue
		case named && strings.Count(path, ".") == 1:
		case setting == "name":
			continue
		default:
			path, part = path+"["+part+"]", setting+" "+f.After
		}
		if parts[path] == nil {
			summary = append(summary, &provisionrv1.FieldChange{Path: path})
		}
		parts[path] = append(parts[path], part)
	}
	for _, f := range summary {
		if all := parts[f.Path]; all != nil {
			f.After = text.Few(distinct(all))
		}
	}
	return summary
}
