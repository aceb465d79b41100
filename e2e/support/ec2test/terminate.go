package ec2test

type terminateIn struct {
	DryRun      bool
	InstanceIds []string
}

type xmlChange struct {
	ID       string   `xml:"instanceId"`
	Current  xmlState `xml:"currentState"`
	Previous xmlState `xml:"previousState"`
}

type terminateOut struct {
	Changes []xmlChange `xml:"instancesSet>item"`
}

// terminateInstances terminates all the requested instances, or none if any of them does not exist or has termination protection.
func terminateInstances(c *call, in *terminateIn) (any, *apiError) {
	if len(in.InstanceIds) > 1000 {
		return nil, newAPIError("InvalidParameterValue", "Up to 1000 instances may be terminated at once")
	}
	if len(in.InstanceIds) == 0 {
		return nil, c.violation("InvalidParameterCombination", "No instances specified")
	}
	found, apiErr := c.requestedInstances(in.InstanceIds)
	if apiErr != nil {
		return nil, apiErr
	}
	for _, i := range found {
		if i.protected {
			return nil, newAPIError("OperationNotPermitted",
				"The instance '%s' may not be terminated. Modify its 'disableApiTermination' instance attribute and try again.", i.id)
		}
	}
	if apiErr := c.checkResourceRate(len(found)); apiErr != nil {
		return nil, apiErr
	}
	var out terminateOut
	for _, i := range found {
		before := c.server.state(i, c.now)
		c.server.terminate(i, c.now, "Client.UserInitiatedShutdown", "User initiated shutdown")
		after := c.server.state(i, c.now)
		if before != "terminated" && c.server.config.ShutdownTime == 0 {
			after = "shutting-down"
		}
		out.Changes = append(out.Changes, xmlChange{i.id, xmlState{stateCodes[after], after}, xmlState{stateCodes[before], before}})
	}
	return out, nil
}
