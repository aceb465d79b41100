package ec2test

import "slices"

// placementGroups are those of every server, by name: their strategies.
func placementGroups() map[string]string {
	return map[string]string{"tight": "cluster", "apart": "spread"}
}

type placementGroupsIn struct {
	DryRun               bool
	Filters              []filter
	GroupNames, GroupIds []string
}

type xmlPlacementGroup struct {
	Name     string `xml:"groupName"`
	Strategy string `xml:"strategy"`
	State    string `xml:"state"`
	ID       string `xml:"groupId"`
}

type placementGroupsOut struct {
	Groups []xmlPlacementGroup `xml:"placementGroupSet>item"`
}

func (g xmlPlacementGroup) attr(name string) ([]string, bool) {
	switch name {
	case "group-name":
		return []string{g.Name}, true
	case "state":
		return []string{g.State}, true
	case "strategy":
		return []string{g.Strategy}, true
	}
	return nil, false
}

func describePlacementGroups(c *call, in *placementGroupsIn) (any, *apiError) {
	if refused := c.checkFilters(in.Filters, xmlPlacementGroup{}.attr); refused != nil {
		return nil, refused
	}
	if len(in.GroupIds) > 0 {
		return nil, c.violation("UnsupportedOperation", "not implemented here: GroupIds")
	}
	for _, name := range in.GroupNames {
		if placementGroups()[name] == "" {
			return nil, refuse("InvalidPlacementGroup.Unknown", "The Placement Group '%s' is unknown.", name)
		}
	}
	var out placementGroupsOut
	for name, strategy := range placementGroups() {
		g := xmlPlacementGroup{name, strategy, "available", "pg-0123456789abcdef0"}
		if (len(in.GroupNames) == 0 || slices.Contains(in.GroupNames, name)) && c.match(in.Filters, nil, g.attr) {
			out.Groups = append(out.Groups, g)
		}
	}
	return out, nil
}
