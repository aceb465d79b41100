package ec2test

import "time"

type startIn struct {
	DryRun      bool
	InstanceIds []string
}

type startOut struct {
	Changes []xmlChange `xml:"instancesSet>item"`
}

// startInstances boots stopped instances, and leaves pending and running instances alone. If any instance is in another state, the
// whole request fails.
func startInstances(c *call, in *startIn) (any, *apiError) {
	found, apiErr := c.requestedInstances(in.InstanceIds)
	if apiErr != nil {
		return nil, apiErr
	}
	for _, i := range found {
		if state := c.server.state(i, c.now); state != "stopped" && !alive(state) {
			return nil, newAPIError("IncorrectInstanceState", "The instance '%s' is not in a state from which it can be started.", i.id)
		}
	}
	var out startOut
	for _, i := range found {
		before := c.server.state(i, c.now)
		if before == "stopped" {
			i.poweredOff = time.Time{}
			i.running = c.now.Add(c.server.config.BootTime)
			i.starts++
		}
		after := c.server.state(i, c.now)
		out.Changes = append(out.Changes, xmlChange{i.id, xmlState{stateCodes[after], after}, xmlState{stateCodes[before], before}})
	}
	return out, nil
}
