//go:build machine

package e2e

import (
	"strings"
	"testing"
)

// greeting gives the pool app a file in which a parameter stands next to the pool's own template.
var greeting = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: greeting}
spec:
  parameters: [{name: motd}]
  steps:
    - name: apply
      apply: |` + strings.ReplaceAll(operated+`    - path: /etc/greeting
      template: |
        {{ .Machine.Name }} {{ .Params.motd }}`, "\n", "\n        ")

func (d *dev) valuesStayValues(t *testing.T) {
	for _, service := range []string{"--version", "nothing*"} {
		out, err := d.try("workflow", "run", "rolling-restart", "-p", "pool=app", "-p", "service="+service)
		if err == nil || !strings.Contains(out+err.Error(), "must be the name of one unit") {
			t.Errorf("service=%s: got %v, want a refusal:\n%s", service, err, out)
		}
	}
	d.pv("apply", "-f", d.manifest(greeting), "--yes")
	d.pv("workflow", "run", "greeting", "-p", "motd=a # b\n  users: {{ secret \"x\" }}")
	d.appsPrint("cat /etc/greeting", `app-1 a # b users: {{ secret "x" }}`, `app-2 a # b users: {{ secret "x" }}`)
}
