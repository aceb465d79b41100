package plan

import (
	"testing"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestTypesAreDroppedOrRefusedDuringAnUpgrade(t *testing.T) {
	for template, refused := range map[string]bool{"{{ .Vars.a }}": false, "{{ if .Vars.a }}a{{ end }}": true} {
		s := &provisionrv1.PoolSpec{
			Variables: map[string]string{"a": "false"}, VariableTypes: map[string]string{"a": "boolean"},
			Backups: &provisionrv1.Backups{Repository: template},
		}
		objects := []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{Spec: s}}}}
		r := &Plan{Request: Request{Before: clusterThatDrains(t, version.Previous.Level), Apply: objects}, Objects: objects}
		if err := r.dropUnneededTypes(); (err != nil) != refused || (err == nil && len(s.VariableTypes) > 0) {
			t.Errorf("%s: got %v and the types %v", template, err, s.VariableTypes)
		}
	}
}
