package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/feature"
)

func (c *cluster) poolWithTemplate(variables, template string) *provisionrv1.Object {
	return c.poolWith("web", fmt.Sprintf("packageLock: none, variables: %s, files: [{path: /etc/a, template: '%s'}]", variables, template))
}

// Safeguard: Types that no template needs neither change a stored pool nor make its agents upgrade.
func TestUnneededTypesChangeNothing(t *testing.T) {
	c := newCluster(t)
	const template = `{{ .Vars.a }} {{ eq .Vars.a "0" }}`
	c.commit(c.poolWithTemplate(`{a: "0"}`, template))
	if change := c.applyAsAdmin(c.poolWithTemplate(`{a: 0}`, template)); change.Action != "none" || c.store.Read().Pool("web").Metadata.Generation != 1 {
		t.Errorf("the same manifest gives %v", change)
	}
	c.applyAsAdmin(c.poolWithTemplate(`{a: 1}`, template))
	if s := c.store.Read().Pool("web").Spec; s.VariableTypes["a"] != "number" || feature.AgentLevel(s) != version.Previous.Level {
		t.Errorf("an edit stores the types %v, and needs agents of level %d", s.VariableTypes, feature.AgentLevel(s))
	}
}

func TestPlanNamesTheFilesThatTypesChange(t *testing.T) {
	c := newCluster(t)
	const template = `{{ if .Vars.a }}yes{{ end }}`
	c.commit(c.poolWithTemplate(`{a: "false"}`, template))
	change := c.applyAsAdmin(c.poolWithTemplate(`{a: false}`, template))
	if len(change.Fields) != 1 || !strings.Contains(fmt.Sprint(change.Warnings), "file /etc/a may change") {
		t.Errorf("the plan is %v", change)
	}
	if level := feature.AgentLevel(c.store.Read().Pool("web").Spec); level <= version.Previous.Level {
		t.Errorf("agents of level %d would get the pool", level)
	}
}
