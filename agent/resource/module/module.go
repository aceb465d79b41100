package module

import (
	"bytes"
	"context"
	"path"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// loadDir is read at boot (modules-load.d(5)), probeDir by modprobe (modprobe.d(5)).
	loadDir  = "/etc/modules-load.d"
	probeDir = "/etc/modprobe.d"
	prefix   = "provisionr-"
	// timeout bounds modprobe: drivers look for their devices while they load.
	timeout = time.Minute
	// maxFile bounds what is read of /proc/modules and of the list of what is built in.
	maxFile = 4 << 20
)

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "module", Field: "modules", BeforeServices: true, New: New, Validate: validate, Proofs: proofs}

func validate(s *desired.State, v *desired.Validator) {
	for _, m := range s.Pool.Modules {
		v.Each("kernel module", desired.AlphanumericOr("_-"), m.Name)
		v.Optional("options of a kernel module", desired.IsLine, m.Options)
	}
}

// New returns one resource for each module of the pool, and one that removes files of those that are no longer listed.
func New(s *desired.State, h *host.Host) []converge.Resource {
	var list []converge.Resource
	listed := make(map[string]bool)
	for _, m := range s.Pool.GetModules() {
		if s.Machine.GetSharedKernel() {
			list = append(list, resource.NeedsOwnKernel("module/"+m.Name, "module "+m.Name))
			continue
		}
		list = append(list, newModule(m, h))
		listed[prefix+m.Name+".conf"] = true
	}
	return append(list, &resource.Strays{
		Host: h, Kind: "module", What: "files of modules", Dirs: []string{loadDir, probeDir}, Pattern: prefix + "*.conf", Listed: listed,
	})
}

func newModule(m *agentv1.KernelModule, h *host.Host) *module {
	load := conffile.File{Path: loadDir + "/" + prefix + m.Name + ".conf", Content: []byte(m.Name + "\n"), Absent: m.Absent}
	probe := conffile.File{Path: probeDir + "/" + prefix + m.Name + ".conf"}
	switch {
	case m.Absent:
		// "blacklist" prevents loading for a device, and "install" prevents loading by name.
		probe.Content = []byte("blacklist " + m.Name + "\ninstall " + m.Name + " /bin/false\n")
	case strings.TrimSpace(m.Options) != "":
		probe.Content = []byte("options " + m.Name + " " + strings.TrimSpace(m.Options) + "\n")
	default:
		probe.Absent = true
	}
	return &module{host: h, want: m, files: []conffile.File{load, probe}}
}

// module is the resource that loads or blocks one kernel module.
type module struct {
	host  *host.Host
	want  *agentv1.KernelModule
	files []conffile.File
}

// Name implements converge.Resource.
func (m *module) Name() string { return "module/" + m.want.Name }

// Traits implements converge.Resource. Packages bring modules.
func (m *module) Traits() converge.Traits {
	return converge.Traits{After: []string{"package"}, Triggers: resource.OnFiles(m.files[0].Path, m.files[1].Path)}
}

// Check implements converge.Resource.
func (m *module) Check(context.Context) (converge.Change, error) {
	text, err := conffile.CheckAll(m.host, m.files...)
	if err != nil {
		return converge.Change{}, err
	}
	now, err := m.state()
	if err != nil {
		return converge.Change{}, err
	}
	switch {
	case m.want.Absent && now == idle:
		text = textdiff.Join(text, "is loaded and unused, wanted absent")
	case !m.want.Absent && now == unloaded:
		text = textdiff.Join(text, "is not loaded")
	}
	return converge.Change{Diff: text}, nil
}

// Apply implements converge.Resource.
func (m *module) Apply(ctx context.Context) error {
	if err := conffile.ApplyAll(m.host, m.files...); err != nil {
		return err
	}
	now, err := m.state()
	if err != nil {
		return err
	}
	var verb string
	var args []string
	switch {
	case m.want.Absent && now == idle:
		verb, args = "unload", []string{"-r", m.want.Name}
	case !m.want.Absent && now == unloaded:
		verb, args = "load", []string{m.want.Name}
	default:
		return nil
	}
	if _, err := command.Run(ctx, m.host, host.Command{Path: "modprobe", Args: args, Timeout: timeout}); err != nil {
		return errs.New(errs.Unavailable, "cannot %s kernel module %s: %w", verb, m.want.Name, err).
			WithHint("check that the running kernel %s has the module, and see dmesg on the machine", m.release())
	}
	return nil
}

// moduleState is a module's state in the kernel.
type moduleState int

const (
	unloaded moduleState = iota
	idle                 // loaded, but unused
	// inUse includes built-in modules, which cannot be unloaded either.
	inUse
)

func (m *module) state() (moduleState, error) {
	modules, err := conffile.ReadOptional(m.host, "/proc/modules", maxFile)
	if err != nil {
		return 0, errs.New(errs.Internal, "cannot read which modules are loaded: %w", err)
	}
	if now := find(modules, m.want.Name); now != unloaded {
		return now, nil
	}
	builtin, err := conffile.Read(m.host, "/lib/modules/"+m.release()+"/modules.builtin", maxFile)
	if err == nil && builtIn(builtin, m.want.Name) {
		return inUse, nil
	}
	// Some images lack modules.builtin. A built-in module with parameters also appears here.
	if conffile.Exists(m.host, "/sys/module/"+underscored(m.want.Name)) {
		return inUse, nil
	}
	return unloaded, nil
}

// release returns the running kernel's release, like uname -r.
func (m *module) release() string {
	b, err := conffile.Read(m.host, "/proc/sys/kernel/osrelease", 256)
	if err != nil {
		return "unknown"
	}
	return string(bytes.TrimSpace(b))
}

// find looks a module up in /proc/modules (proc_modules(5)): name, size, count of users, users, state, address.
func find(modules []byte, name string) moduleState {
	name = underscored(name)
	for line := range strings.Lines(string(modules)) {
		f := strings.Fields(line)
		if len(f) < 4 || f[0] != name {
			continue
		}
		if f[2] == "0" && f[3] == "-" {
			return idle
		}
		return inUse
	}
	return unloaded
}

// builtIn looks a module up in modules.builtin, whose lines look like kernel/fs/ext4/ext4.ko.
func builtIn(list []byte, name string) bool {
	name = underscored(name)
	for line := range strings.Lines(string(list)) {
		if underscored(strings.TrimSuffix(path.Base(strings.TrimSpace(line)), ".ko")) == name {
			return true
		}
	}
	return false
}

// underscored is a module's name as the kernel writes it.
func underscored(name string) string { return strings.ReplaceAll(name, "-", "_") }
