package ec2test

import "slices"

// placementGroups maps the names of the fake's built-in placement groups to their strategies.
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

func (g xmlPlacementGroup) filterValues(name string) ([]string, bool) {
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
	if apiErr := c.checkFilters(in.Filters, xmlPlacementGroup{}.filterValues); apiErr != nil {
		return nil, apiErr
	}
	if len(in.GroupIds) > 0 {
		return nil, c.violation("UnsupportedOperation", "not implemented here: GroupIds")
	}
	for _, name := range in.GroupNames {
		if placementGroups()[name] == "" {
			return nil, newAPIError("InvalidPlacementGroup.Unknown", "The Placement Group '%s' is unknown.", name)
		}
	}
	var out placementGroupsOut
	for name, strategy := range placementGroups() {
		g := xmlPlacementGroup{name, strategy, "available", "pg-0123456789abcdef0"}
		requested := len(in.GroupNames) == 0 || slices.Contains(in.GroupNames, name)
		if requested && c.matchesFilters(in.Filters, nil, g.filterValues) {
			out.Groups = append(out.Groups, g)
		}
	}
	return out, nil
}
