package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// If the agent reports that a package cannot be installed any more, plans that replace the machine and ReplaceMachine both warn. There
// is no warning if nothing is replaced, or if the replacement has another OS.
func TestWarningOfReplacementThatCannotInstall(t *testing.T) {
	c := newCluster(t)
	pinned := func() *provisionrv1.Object {
		o := pool("web", 1)
		o.GetPool().Spec.Packages = []*provisionrv1.Package{{Name: "app", Version: "1"}}
		o.GetPool().Spec.PackageLock = "none" // A locked pool's replacements need no repository.
		return o
	}
	c.commit(pinned())
	id := c.addRunningMachine("web", 1)
	c.markProven(id, 1)
	const obstacle = "app 1 is gone"
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		return &agentv1.Answer{Kind: &agentv1.Answer_InstallObstacle{InstallObstacle: obstacle}}, nil
	}
	larger, otherSystem := pinned(), pinned()
	larger.GetPool().Spec.Hardware = &provisionrv1.Hardware{Cpus: 2}
	otherSystem.GetPool().Spec.Os = &provisionrv1.OperatingSystem{Distribution: "ubuntu", Release: "24.04"}
	for o, warns := range map[*provisionrv1.Object]bool{larger: true, otherSystem: false, pinned(): false} {
		request := &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{o}}
		planned, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Plan(t.Context(), request)
		c.must(err)
		if got := fmt.Sprint(planned.Changes[0].Warnings); strings.Contains(got, obstacle) != warns {
			t.Errorf("the plan of %v has the warnings %s, want a warning about the package: %t", o, got, warns)
		}
	}
	answer, err := provisionrv1.NewMachineServiceClient(c.dialAs(operator)).ReplaceMachine(t.Context(), &provisionrv1.ReplaceMachineRequest{Name: id})
	if err != nil || !strings.Contains(answer.Message, obstacle) {
		t.Errorf("ReplaceMachine = %v, %v, want a message with %q", answer, err, obstacle)
	}
}
