package agent_test

import (
	"testing"

	"github.com/provisionr/provisionr/agent"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestKindsValidateTheirField(t *testing.T) {
	fields := new(agentv1.PoolComponent).ProtoReflect().Descriptor().Fields()
	for _, k := range agent.Kinds() {
		if k.Field != "" && (fields.ByName(k.Field) == nil || k.Validate == nil) {
			t.Errorf("kind %s: the field %s does not exist, or is not validated", k.Name, k.Field)
		}
	}
}
