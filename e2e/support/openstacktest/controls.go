package openstacktest

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Fail lets the next skip calls succeed, and then fails the given number of calls with HTTP 500.
func (c *Cloud) Fail(_ *testing.T, skip, calls int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skip, c.fail = skip, calls
}

// WillFail reports whether any failure that [Cloud.Fail] asked for is still to come.
func (c *Cloud) WillFail() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fail > 0
}

// LoseResponse makes [Cloud.RoundTrip] execute the next request with the given HTTP method, but return an error instead of the
// response.
func (c *Cloud) LoseResponse(method string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loseMethod = method
}

// Restarts counts the reboots of a machine's servers.
func (c *Cloud) Restarts(machineID string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.Servers {
		if s.Metadata[provider.TagMachine] == machineID {
			n += s.Reboots
		}
	}
	return n
}

// SetStatus changes the status of a machine's servers.
func (c *Cloud) SetStatus(machineID, status string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.Servers {
		if s.Metadata[provider.TagMachine] == machineID {
			s.Status = status
		}
	}
}

// PowerOff switches a machine off, as its guest would.
func (c *Cloud) PowerOff(_ *testing.T, _, machineID string) { c.SetStatus(machineID, "SHUTOFF") }

// PowerCuts counts the servers that were deleted while they ran.
func (c *Cloud) PowerCuts() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.powerCuts
}

// Twin copies a kept disk with its metadata, and returns the copy's ID.
func (c *Cloud) Twin(_ *testing.T, _ string, of *provisionrv1.KeptDisk) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	twin := *c.Volumes[of.GetId()]
	twin.ID = c.newUUID()
	c.Volumes[twin.ID] = &twin
	return twin.ID
}

// Snapshots maps the ID of each image that Nova has made to the ID of the server that it was made from.
func (c *Cloud) Snapshots() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[string]string{}
	for id, image := range c.snapshots {
		all[id] = image["instance_uuid"].(string)
	}
	return all
}
