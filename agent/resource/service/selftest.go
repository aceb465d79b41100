package service

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// selfTest runs the command with which a running unit tests its configuration before each start, if it has one. systemd would run it only
// after stopping the unit. It returns nil if the test cannot be run, because the start then repeats it.
func (s *service) selfTest(ctx context.Context) error {
	d, err := s.host.Units.Inspect(ctx, s.want.Name)
	if err != nil || !d.Runs() || len(d.SelfTest) == 0 || s.host.Scratch == nil {
		return err
	}
	var r host.Result
	err = s.host.Scratch(func() (err error) {
		r, err = s.host.Commands.Run(ctx, host.Command{Path: d.SelfTest[0], Args: d.SelfTest[1:]})
		return err
	})
	if err != nil || r.Exit == 0 {
		return nil
	}
	lines := strings.FieldsFunc(strings.ToValidUTF8(string(r.Stdout)+"\n"+string(r.Stderr), "?"), func(r rune) bool { return r == '\n' })
	complaint := cmp.Or(vitals.Complaint(lines), fmt.Sprint("its test exited with status ", r.Exit))
	return &converge.Failure{
		Kind:     agentv1.FailureKind_FAILURE_KIND_UNIT,
		Cause:    s.want.Name + " rejects its files, and was not stopped: " + complaint,
		Evidence: vitals.Excerpt(lines),
		Next:     "correct the files, because the service would not start with them",
	}
}
