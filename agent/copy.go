package agent

import (
	"context"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/transfer"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// copying is the machine's part in a copy of kept disks. The zero value has none.
type copying struct {
	mu    sync.Mutex
	order *agentv1.Copy
	// converged tells the job that the machine matches a state with its order. stop ends the job and waits for it.
	converged, stop func()
	// checksums outlives the jobs of single passes. So does warned, whose keys are the warnings that were reported.
	checksums *transfer.Checksums
	warned    sync.Map
}

// setCopy ends the present job unless it has this order, which may be nil. It must precede the plan of the order's state, so that rsync
// never runs beside a service that the plan starts.
func (a *Agent) setCopy(order *agentv1.Copy, address string) {
	c := &a.copying
	c.mu.Lock()
	defer c.mu.Unlock()
	if proto.Equal(order, c.order) || a.config.Parts.Copy == nil {
		return
	}
	if c.order != nil {
		c.stop()
		a.reporter.copied(nil)
	}
	if c.order = order; order == nil {
		c.checksums = nil
		c.warned.Clear()
		return
	}
	if c.checksums == nil {
		c.checksums = transfer.NewChecksums()
	}
	converged := make(chan struct{})
	job := transfer.Job{
		Order: order, Address: address, Certificate: a.identity.Certificate, Converged: converged, Checksums: c.checksums,
		Report: a.reporter.copied, Warn: a.warnOfSlowCopy, Logger: a.config.Logger,
	}
	c.converged = sync.OnceFunc(func() { close(converged) })
	c.stop = a.startService(context.Background(), "copy of kept disks", func(ctx context.Context) error {
		err := a.config.Parts.Copy(ctx, job)
		if err == nil {
			<-ctx.Done()
		}
		return err
	})
}

// warnOfSlowCopy reports each message once in a move. Servers turn it into the event CopySlow, and older ones ignore it.
func (a *Agent) warnOfSlowCopy(message string) {
	if _, repeated := a.copying.warned.LoadOrStore(message, true); !repeated {
		a.config.Logger.Warn("the copy of kept disks is slow", "reason", message)
		a.reporter.event(&agentv1.ResourceChange{Resource: "copy", At: timestamppb.Now(), Diff: clip(message)})
	}
}

// matches notes that the machine has converged to a state, which may be nil.
func (c *copying) matches(s *desired.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s != nil && c.order != nil && proto.Equal(c.order, s.Machine.GetCopy()) {
		c.converged()
	}
}

// besideCopy returns a state without what would write into file systems that the machine receives: commands, and all that is listed
// below their paths. That follows once the machine has its slot.
func besideCopy(s *desired.State) *desired.State {
	if !s.Machine.GetCopy().GetReceives() {
		return s
	}
	copied := func(path string) bool {
		return slices.ContainsFunc(s.Machine.Copy.Paths, func(mount string) bool { return strings.HasPrefix(path+"/", mount+"/") })
	}
	beside, pool := *s, proto.CloneOf(s.Pool)
	beside.Pool, pool.Commands = pool, nil
	pool.Files = slices.DeleteFunc(pool.Files, func(f *agentv1.File) bool { return copied(f.Path) })
	pool.Downloads = slices.DeleteFunc(pool.Downloads, func(d *agentv1.Download) bool { return copied(d.Path) })
	pool.Certificates = slices.DeleteFunc(pool.Certificates, func(c *agentv1.Certificate) bool { return copied(c.Path) })
	return &beside
}
