package agent_test

import (
	"testing"

	"github.com/provisionr/provisionr/agent"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A kind of resource, such as files or packages, may name the field of the pool's desired state that configures it. That field must
// exist, and the kind must have a function that validates it.
func TestKindsValidateTheirField(t *testing.T) {
	fields := new(agentv1.PoolComponent).ProtoReflect().Descriptor().Fields()
	for _, k := range agent.Kinds() {
		if k.Field != "" && (fields.ByName(k.Field) == nil || k.Validate == nil) {
			t.Errorf("kind %s: the field %s does not exist, or is not validated", k.Name, k.Field)
		}
	}
}
