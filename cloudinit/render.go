package cloudinit

import (
	_ "embed"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// MaxSize is the size limit of user-data in bytes. EC2 accepts 16 KiB before encoding, which is the lowest limit of all providers.
const MaxSize = 16 << 10

// Paths on the machine. The agent reads BootstrapPath.
const (
	BootstrapPath = "/etc/provisionr/bootstrap.json"
	// FirstBootPath is a marker file that shows that the machine has never been in service. cloud-init writes it once per instance, and
	// [Adopt] never does. The agent removes it before reporting its first run, and a reboot also removes it.
	FirstBootPath = "/run/provisionr-first-boot"
	// VolumesPath maps disk numbers to volume IDs on clouds where a machine sees only the IDs. It has a line "NUMBER ID" for each disk
	// inherited from a previous machine. New disks need no line: they are created in the order of their numbers, so their IDs are
	// ascending.
	VolumesPath   = "/etc/provisionr/volumes"
	AgentUnit     = "provisionr-agent.service"
	BootstrapUnit = "provisionr-bootstrap.service"

	scriptPath = "/usr/local/lib/provisionr/bootstrap"
	// ValuesPath contains the variables of the script that installs the agent.
	ValuesPath = "/etc/provisionr/bootstrap.env"
	// AuditPath is a file that forces audit mode, in which the agent reports differences but does not correct them. It overrides the
	// pool's mode for as long as it exists, and may contain the reason.
	AuditPath = "/etc/provisionr/audit"
	// AuditUndecided, as the content of AuditPath, makes the agent remove the file unless enforcing the pool's spec would lock people
	// out.
	AuditUndecided = "undecided"
)

// How a booting machine talks to the servers' API port.
const (
	// TokenHeader carries the join token. Unlike a path, a header does not end up in access logs.
	TokenHeader = "X-Provisionr-Token"
	// BakePath is the URL path prefix at which a machine that bakes an image fetches its recipe and posts its result. The machine ID
	// follows.
	BakePath = "/boot/v1/bake/"
)

//go:embed bootstrap.sh
var bootstrapScript string

//go:embed provisionr-bootstrap.service
var bootstrapUnit string

//go:embed provisionr-agent.service
var agentUnit string

// Bootstrap contains what the agent needs to join the cluster. It is stored as JSON at BootstrapPath with mode 0600.
type Bootstrap struct {
	ClusterID string `json:"cluster_id"`
	MachineID string `json:"machine_id"`
	Attempt   uint32 `json:"attempt"`
	// Token is the one-time join token.
	Token          string   `json:"token"`
	CAPins         []string `json:"ca_pins"`
	AgentEndpoints []string `json:"agent_endpoints"`
	// BakeEndpoints are the API endpoints, if the machine is to bake an image instead of joining.
	BakeEndpoints []string `json:"bake_endpoints,omitempty"`
}

// Render returns the cloud-init user-data that installs and starts the agent. Errors are of kind errs.Invalid and never contain a
// token.
func Render(s Seed) ([]byte, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	files, err := s.files()
	if err != nil {
		return nil, err
	}
	hostname, _, _ := strings.Cut(s.FQDN, ".")
	var b strings.Builder
	b.WriteString("#cloud-config\n")
	b.WriteString("hostname: '" + hostname + "'\n")
	b.WriteString("fqdn: '" + s.FQDN + "'\n")
	// The agent owns /etc/hosts and the accounts; generating locales and RSA keys costs seconds. The schema of cloud-init 22
	// accepts only a string as the locale.
	b.WriteString("manage_etc_hosts: false\nlocale: 'false'\n" + settingsFor(s.ProviderKind))
	b.WriteString("package_update: false\npackage_upgrade: false\n")
	b.WriteString("write_files:\n")
	for _, f := range files {
		writeFile(&b, f)
	}
	b.WriteString("- path: " + FirstBootPath + "\n")
	if s.Audit {
		b.WriteString("- path: " + AuditPath + "\n  permissions: '0600'\n")
	}
	// One command enables both units, because each systemd reload adds a quarter of a second to the boot. Without --no-block the rest
	// of the boot would wait for the download.
	b.WriteString("runcmd:\n")
	b.WriteString("- [systemctl, enable, " + BootstrapUnit + ", " + AgentUnit + "]\n")
	b.WriteString("- [systemctl, start, --no-block, " + BootstrapUnit + "]\n")
	if b.Len() > MaxSize {
		return nil, errs.New(errs.Invalid, "cannot render user-data: it has %d bytes, more than %d", b.Len(), MaxSize).
			WithHint("name fewer endpoints")
	}
	return []byte(b.String()), nil
}

// scriptVariables returns the bootstrap script's configuration as shell assignments.
func (s Seed) scriptVariables() string {
	var b strings.Builder
	assign := func(name, value string) { b.WriteString(name + "='" + value + "'\n") }
	assign("machine_id", s.MachineID)
	assign("attempt", strconv.FormatUint(uint64(s.Attempt), 10))
	assign("beacon_token", s.BeaconToken)
	assign("endpoints", strings.Join(s.APIEndpoints, " "))
	for _, arch := range architectures {
		assign("sha256_"+arch, s.AgentSHA256[arch])
	}
	return b.String()
}

// writeFile adds one entry of write_files with its content as a literal block scalar.
func writeFile(b *strings.Builder, f file) {
	b.WriteString("- path: " + f.path + "\n  permissions: '" + f.mode + "'\n  content: |\n")
	for line := range strings.Lines(f.content) {
		if line != "\n" {
			b.WriteString("    ")
		}
		b.WriteString(line)
	}
}
