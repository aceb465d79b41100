package service

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"

	"github.com/provisionr/provisionr/agent/host"
)

// maxOrdered bounds the units that are asked for their order. Further ones are ignored.
const maxOrdered = 512

// earlyBoot are the targets that nearly every unit follows. Their predecessors start long before the agent, so the search stops there.
var earlyBoot = []string{"sysinit.target", "basic.target"}

// unitOrder holds the After= and Before= of the listed units, and of the services and targets that they come after.
type unitOrder struct {
	units map[string]host.Detail
	// after maps a unit to those that directly precede it. All are real names, not aliases.
	after map[string][]string
	// partial means that a listed unit has yet to be installed.
	partial bool
}

// precedence says that one unit starts before another.
type precedence struct{ first, then string }

// readOrder builds the start order from the units that systemd has loaded, and from the manifest's unit texts, which may not be written
// yet.
func readOrder(ctx context.Context, h *host.Host, services []*service) (*unitOrder, error) {
	o := &unitOrder{units: make(map[string]host.Detail), after: make(map[string][]string)}
	var declared []precedence
	var listed, others []string
	for _, s := range services {
		if !host.IsTemplate(s.want.Name) {
			listed, declared = append(listed, s.want.Name), append(declared, s.declaredOrder()...)
		}
	}
	for _, p := range declared {
		others = append(others, p.first, p.then)
	}
	if err := o.inspect(ctx, h, listed, others); err != nil {
		return nil, err
	}
	for i, p := range declared {
		declared[i] = precedence{o.id(p.first), o.id(p.then)}
		o.add(declared[i])
	}
	for name, d := range o.units {
		for _, p := range precedences(o.id(name), d.After, d.Before) {
			// systemd may still have the opposite order from the unit's previous text.
			if !slices.Contains(declared, precedence{p.then, p.first}) {
				o.add(p)
			}
		}
	}
	o.partial = slices.ContainsFunc(services, func(s *service) bool {
		// The last of s.units is the unit's template, if it has one.
		defined := s.want.Content != nil || s.units[len(s.units)-1].Content != nil
		return s.want.Running && !defined && missing(o.units[s.want.Name].Unit)
	})
	return o, nil
}

// inspect asks systemd about the listed units, and about the services and targets among the others and among all predecessors.
func (o *unitOrder) inspect(ctx context.Context, h *host.Host, listed, others []string) error {
	queue := slices.Concat(listed, others)
	for i := 0; i < len(queue) && len(o.units) < maxOrdered; i++ {
		name, isListed := queue[i], i < len(listed)
		isLateTarget := path.Ext(name) == ".target" && !slices.Contains(earlyBoot, name)
		relevant := isListed || path.Ext(name) == ".service" || isLateTarget
		if _, seen := o.units[name]; seen || !relevant {
			continue
		}
		d, err := h.Units.Inspect(ctx, name)
		// An unlisted name may be invalid user input. Ignore it, as systemd does.
		if err != nil && isListed {
			return err
		}
		o.units[name], queue = d, append(queue, d.After...)
	}
	return nil
}

func (o *unitOrder) add(p precedence) { o.after[p.then] = append(o.after[p.then], p.first) }

// id returns a unit's real name.
func (o *unitOrder) id(name string) string { return cmp.Or(o.units[name].ID, name) }

// earlier returns the units that precede one, directly or through others.
func (o *unitOrder) earlier(name string) map[string]bool {
	found := make(map[string]bool)
	for queue := []string{o.id(name)}; len(queue) > 0; queue = queue[1:] {
		for _, first := range o.after[queue[0]] {
			if !found[first] {
				found[first], queue = true, append(queue, first)
			}
		}
	}
	return found
}

func precedences(name string, after, before []string) (list []precedence) {
	for _, first := range after {
		list = append(list, precedence{first, name})
	}
	for _, then := range before {
		list = append(list, precedence{name, then})
	}
	return list
}

// declaredOrder returns the order in the manifest's text for the unit and its template.
func (s *service) declaredOrder() []precedence {
	base, _ := splitName(s.want.Name)
	_, instance, _ := strings.Cut(base, "@")
	named := make(map[string][]string)
	for _, u := range s.units {
		// Ignore syntax errors, which systemd reports.
		options, _ := unit.DeserializeOptions(strings.NewReader(u.GetContent() + "\n" + u.GetOverride() + "\n"))
		for _, option := range options {
			if option.Section == "Unit" {
				value := strings.NewReplacer("%i", instance, "\\\n", " ").Replace(option.Value)
				named[option.Name] = append(named[option.Name], strings.Fields(value)...)
			}
		}
	}
	return precedences(s.want.Name, named["After"], named["Before"])
}
