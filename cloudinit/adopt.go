package cloudinit

import (
	_ "embed"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

//go:embed adopt.sh
var adoptScript string

// endOfFile delimits the here-documents in Adopt's script. Validation ensures that no value contains such a line.
const endOfFile = "PROVISIONR_END_OF_FILE"

// Adopt returns a shell script that joins an existing machine, with the same files and unit as [Render]. The script needs root and systemd,
// is idempotent, refuses a machine that was adopted under another ID, and contains the join token. With the argument audit, it creates
// [AuditPath], with enforce it removes that, and with neither it writes [AuditUndecided].
// Errors are of kind Invalid and never contain a token.
func Adopt(s Seed) ([]byte, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	files, err := s.files()
	if err != nil {
		return nil, err
	}
	var b strings.Builder
	b.WriteString("#!/bin/sh\n# Has this machine join cluster " + s.ClusterID + " as " + s.FQDN + ".\n")
	b.WriteString("machine_id='" + s.MachineID + "'\nfqdn='" + s.FQDN + "'\n")
	b.WriteString("architectures='" + strings.Join(slices.Sorted(maps.Keys(s.AgentSHA256)), " ") + "'\n")
	b.WriteString("address=" + text.ShellQuote(s.Address) + "\n")
	b.WriteString(adoptScript)
	b.WriteString("files() {\n")
	for _, f := range files {
		b.WriteString("\tput " + f.path + " " + f.mode + " <<'" + endOfFile + "'\n" + f.content + endOfFile + "\n")
	}
	b.WriteString("}\n\nadopt\n")
	return []byte(b.String()), nil
}

// file is written to a machine before its agent runs.
type file struct{ path, mode, content string }

// files returns all such files. Each ends with a newline.
func (s Seed) files() ([]file, error) {
	b := Bootstrap{
		ClusterID: s.ClusterID, MachineID: s.MachineID, Attempt: s.Attempt, Token: s.JoinToken, CAPins: s.CAPins,
		AgentEndpoints: s.AgentEndpoints,
	}
	if s.Bake {
		b.BakeEndpoints = s.APIEndpoints
	}
	bootstrap, err := json.Marshal(b)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot encode the bootstrap file: %w", err)
	}
	return []file{
		{BootstrapPath, "0600", string(bootstrap) + "\n"},
		{ValuesPath, "0600", s.values()},
		{scriptPath, "0700", bootstrapScript},
		{"/etc/systemd/system/" + BootstrapUnit, "0644", bootstrapUnit},
		{"/etc/systemd/system/" + AgentUnit, "0644", agentUnit},
	}, nil
}
