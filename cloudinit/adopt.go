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

// Adopt returns a shell script that joins an existing machine to the cluster, using the same files and unit as [Render]. The script
// contains the join token and needs root and systemd. It is idempotent, and refuses to run on a machine that was adopted under another
// ID.
//
// The script's optional argument controls audit mode, in which the agent reports differences but does not correct them. "audit" creates
// the file [AuditPath], and "enforce" removes it. With neither, the script writes [AuditUndecided] to that file.
//
// Errors are of kind errs.Invalid and never contain a token.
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

// file describes a file that is written to a machine before its agent runs.
type file struct{ path, mode, content string }

// files returns the files that install and start the agent. The content of each ends with a newline.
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
		{ValuesPath, "0600", s.scriptVariables()},
		{scriptPath, "0700", bootstrapScript},
		{"/etc/systemd/system/" + BootstrapUnit, "0644", bootstrapUnit},
		{"/etc/systemd/system/" + AgentUnit, "0644", agentUnit},
	}, nil
}
