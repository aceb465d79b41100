package ec2test

type rebootIn struct {
	DryRun      bool
	InstanceIds []string
}

// rebootInstances counts a reboot of each instance, whose state does not change. EC2 ignores terminated ones.
func rebootInstances(c *call, in *rebootIn) (any, *apiError) {
	found, refused := c.listed(in.InstanceIds)
	if refused != nil {
		return nil, refused
	}
	for _, i := range found {
		if alive(c.server.state(i, c.now)) {
			i.reboots++
		}
	}
	return done{true}, nil
}
