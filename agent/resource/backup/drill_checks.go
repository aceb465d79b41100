package backup

import (
	"context"
	"fmt"
	"net"
	"net/url"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/prove/health"
	"github.com/provisionr/provisionr/internal/machine/drill"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxExcusedRetries bounds the wait for a check that may never pass on a drill's machine.
const maxExcusedRetries = 10

// excuse returns why a check of the pool may fail in a drill although the data is good, or "" if it must pass.
func (j *Job) excuse(c *agentv1.Check) string {
	switch {
	case j.want().DrillLacksPeers, c.On == "one", c.On == "any", asksAnotherHost(c):
		return "may need other machines"
	case j.want().Check != "":
		return "drill.check decides"
	}
	return ""
}

func asksAnotherHost(c *agentv1.Check) bool {
	if u, err := url.Parse(c.Http); err == nil && u.Hostname() != "" {
		return u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()
	}
	return c.Dns != ""
}

// runChecks runs the pool's checks, and adds their outcomes to a result. It fails if a check without an excuse does.
func (j *Job) runChecks(ctx context.Context, r *drill.Result) error {
	ask := proto.CloneOf(&agentv1.Examine{Checks: j.want().DrillChecks})
	for _, c := range ask.Checks {
		if j.excuse(c) != "" {
			c.Retries = min(c.Retries, maxExcusedRetries)
		}
	}
	var examined *agentv1.Examination
	err := repeatCheck(ctx, func() (err error) {
		examined, err = health.New(j.Host).Examine(ctx, j.State.Machine.GetAddress(), ask)
		for i, o := range examined.GetOutcomes() {
			if !o.Holds && j.excuse(ask.Checks[i]) == "" {
				return fmt.Errorf("check %s fails with the restored data: %s; if it cannot pass on a machine that is cut off, "+
					"set backups.drill.check, which then decides", o.Name, o.Found)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	tested := j.want().Check != ""
	for i, o := range examined.Outcomes {
		if o.Holds {
			r.Shown, tested = append(r.Shown, "check "+o.Name+" passed"), true
			continue
		}
		j.say("check %s fails: %s", o.Name, o.Found)
		r.NotShown = append(r.NotShown, fmt.Sprintf("that check %s passes (it failed, but %s)", o.Name, j.excuse(ask.Checks[i])))
	}
	if !tested {
		r.NotShown = append(r.NotShown, "that the data is usable (set backups.drill.check)")
	}
	return nil
}
