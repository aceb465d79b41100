package desired

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const defaultInitializeTimeout = 10 * time.Minute

// serviceOf compiles a service of the manifest into the form that agents receive.
func serviceOf(s *provisionrv1.Service, watched watchable) *agentv1.Service {
	c := &agentv1.Service{
		Name: spec.UnitName(s.GetName()), Running: s.GetState() != "stopped" && !s.GetMasked(), Content: s.Content, Override: s.Override,
		Masked: s.GetMasked(), Render: s.GetRender(), Validate: s.GetValidate(), Confirm: s.GetConfirm(),
	}
	watched.addTo(c, s)
	addStartup(c, s)
	c.Enabled = c.Running
	if s.Enabled != nil {
		c.Enabled = s.GetEnabled() && !s.GetMasked()
	}
	return c
}

// addStartup copies the prerequisites of a service's first start: the ports to wait for and the initialisation command.
func addStartup(c *agentv1.Service, s *provisionrv1.Service) {
	for _, w := range s.GetWaitFor() {
		c.WaitFor = append(c.WaitFor, &agentv1.Dependency{Pool: w.GetPool(), Port: w.GetPort()})
	}
	if i := s.GetInitialize(); i != nil {
		c.Initialize = &agentv1.Initializer{
			Command: i.GetCommand(), Creates: i.GetCreates(), User: i.GetUser(), PerMachine: i.GetOncePer() == "machine", Epoch: i.GetEpoch(),
			Timeout: durationpb.New(cmp.Or(i.GetTimeout().AsDuration(), defaultInitializeTimeout)), KeepsResult: i.GetOnEdit() == "keep",
		}
	}
}
