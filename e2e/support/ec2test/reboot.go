package ec2test

type rebootIn struct {
	DryRun      bool
	InstanceIds []string
}

// rebootInstances increments each instance's reboot counter, and leaves its state unchanged. Like EC2, it ignores terminated instances.
func rebootInstances(c *call, in *rebootIn) (any, *apiError) {
	found, apiErr := c.requestedInstances(in.InstanceIds)
	if apiErr != nil {
		return nil, apiErr
	}
	for _, i := range found {
		if alive(c.server.state(i, c.now)) {
			i.reboots++
		}
	}
	return successOut{true}, nil
}
