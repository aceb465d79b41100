package conffile

import (
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// label gives a file its SELinux label, unless only the agent reads it.
func label(h *host.Host, name string) error {
	if strings.HasPrefix(name, StateDir+"/") {
		return nil
	}
	return h.Label(name)
}
