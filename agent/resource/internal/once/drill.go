package once

import (
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// Succeeded is the note of [InDrill] for a command that has done its work. Any other text is why it has not.
const Succeeded = "succeeded"

// InDrill returns the note of how one of the pool's commands ended on the machine of a drill.
func InDrill(h *host.Host, command string) Note {
	return Note{Host: h, Path: conffile.StateDir + "/drill/" + command}
}
