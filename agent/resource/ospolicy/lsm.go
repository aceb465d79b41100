package ospolicy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	selinuxEnforce = "/sys/fs/selinux/enforce"
	selinuxConf    = "/etc/selinux/config"
	// relabelPath requests relabelling at the next boot (selinux-autorelabel.service).
	relabelPath   = "/.autorelabel"
	apparmorParam = "/sys/module/apparmor/parameters/enabled"
	apparmorGrub  = "/etc/default/grub.d/90-provisionr-apparmor.cfg"
	maxConf       = 64 << 10
	// grubTimeout bounds update-grub, which may look for other systems on all disks.
	grubTimeout = 5 * time.Minute
)

// readValue reads a small file; "" if there is none.
func readValue(h *host.Host, path string) (string, error) {
	content, err := conffile.ReadOptional(h, path, maxConf)
	return strings.TrimSpace(string(content)), err
}

// selinux manages SELinux's mode for the next boot and, if possible, in the running kernel.
type selinux struct {
	host         *host.Host
	mode         string
	sharedKernel bool
}

// Name implements converge.Resource.
func (s *selinux) Name() string { return "ospolicy/selinux" }

// Traits implements converge.Resource.
func (*selinux) Traits() converge.Traits {
	return converge.Traits{After: []string{"package"}, Triggers: resource.OnFiles(selinuxConf)}
}

// read returns the running mode, the configured mode and the configuration's text.
func (s *selinux) read() (running, configured, text string, err error) {
	if s.sharedKernel {
		return "", "", "", resource.SharedKernelError("osPolicy.selinux")
	}
	enforce, err := readValue(s.host, selinuxEnforce)
	if err != nil {
		return "", "", "", err
	}
	content, err := conffile.Read(s.host, selinuxConf, maxConf)
	if errors.Is(err, fs.ErrNotExist) {
		// A system without SELinux already satisfies "disabled".
		if s.mode == "disabled" && enforce == "" {
			return "disabled", "disabled", "", nil
		}
		return "", "", "", errs.New(errs.Unsupported, "cannot make SELinux %s: the system has none", s.mode).WithHint("remove osPolicy.selinux, or use an operating system that has it")
	}
	if err != nil {
		return "", "", "", err
	}
	for line := range strings.Lines(string(content)) {
		if mode, ok := strings.CutPrefix(strings.TrimSpace(line), "SELINUX="); ok {
			configured = strings.TrimSpace(mode)
		}
	}
	return map[string]string{"": "disabled", "0": "permissive", "1": "enforcing"}[enforce], configured, string(content), nil
}

// Check implements converge.Resource.
func (s *selinux) Check(context.Context) (converge.Change, error) {
	running, configured, _, err := s.read()
	if err != nil {
		return converge.Change{}, err
	}
	var lines []string
	if configured != s.mode {
		lines = append(lines, selinuxConf+":", "-SELINUX="+configured, "+SELINUX="+s.mode)
	}
	// Enabling or disabling needs a reboot, which RebootRequired reports. Only the mode of an active SELinux changes at once.
	if running != s.mode && running != "disabled" && s.mode != "disabled" {
		lines = append(lines, "-running "+running, "+running "+s.mode)
	}
	return converge.Change{Diff: strings.Join(lines, "\n")}, nil
}

// Apply implements converge.Resource.
func (s *selinux) Apply(ctx context.Context) error {
	running, configured, text, err := s.read()
	if err != nil {
		return err
	}
	if configured != s.mode {
		var b strings.Builder
		for line := range strings.Lines(text) {
			if !strings.HasPrefix(strings.TrimSpace(line), "SELINUX=") {
				b.WriteString(line)
			}
		}
		err := conffile.Rewrite(s.host, selinuxConf, conffile.WithLine(b.String(), "SELINUX="+s.mode))
		if err == nil && running == "disabled" && s.mode != "disabled" {
			// Files written while SELinux was disabled have no labels, so enforcing would block all logins.
			err = conffile.Apply(s.host, &conffile.File{Path: relabelPath})
		}
		if err != nil {
			return err
		}
	}
	// setenforce only switches between permissive and enforcing. Enabling or disabling SELinux takes a reboot.
	if running == s.mode || running == "disabled" || s.mode == "disabled" {
		return nil
	}
	_, err = command.Run(ctx, s.host, host.Command{Path: "setenforce", Args: []string{map[string]string{"enforcing": "1", "permissive": "0"}[s.mode]}})
	return err
}

// apparmor enables or disables AppArmor on the kernel command line, which takes effect at the next boot.
type apparmor struct {
	host         *host.Host
	enabled      bool
	sharedKernel bool
	// unlisted means that the setting is no longer listed, so the parameter is removed.
	unlisted bool
}

// Name implements converge.Resource.
func (a *apparmor) Name() string { return "ospolicy/apparmor" }

// Traits implements converge.Resource.
func (*apparmor) Traits() converge.Traits {
	return converge.Traits{After: []string{"package"}, Triggers: resource.OnFiles(apparmorGrub)}
}

func (a *apparmor) file() *conffile.File {
	if a.unlisted {
		return &conffile.File{Path: apparmorGrub, Absent: true}
	}
	parameter := "apparmor=0"
	if a.enabled {
		parameter = "apparmor=1 security=apparmor"
	}
	return &conffile.File{Path: apparmorGrub, Content: []byte("# Managed by provisionr-agent.\nGRUB_CMDLINE_LINUX=\"$GRUB_CMDLINE_LINUX " + parameter + "\"\n")}
}

func (a *apparmor) running() (bool, error) {
	if a.sharedKernel {
		return false, resource.SharedKernelError("osPolicy.apparmor")
	}
	param, err := readValue(a.host, apparmorParam)
	if err != nil {
		return false, fmt.Errorf("cannot check whether AppArmor is enabled: %w", err)
	}
	return param == "Y", nil
}

// Check implements converge.Resource. Once the boot loader is configured, there is no difference; RebootRequired reports the rest.
func (a *apparmor) Check(context.Context) (converge.Change, error) {
	running, err := a.running()
	// A managed file with the opposite setting takes effect at the next boot.
	configured := conffile.Exists(a.host, apparmorGrub)
	needsNoFile := running == a.enabled || a.unlisted
	if err != nil || (needsNoFile && !configured) {
		return converge.Change{}, err
	}
	if !conffile.Exists(a.host, "/etc/default/grub") && !configured {
		return converge.Change{}, errs.New(errs.Unsupported, "cannot change AppArmor: the machine's boot loader is not GRUB").
			WithHint("give the kernel apparmor=%s in the image", map[bool]string{true: "1", false: "0"}[a.enabled])
	}
	text, err := conffile.Check(a.host, a.file())
	return converge.Change{Diff: text}, err
}

// Apply implements converge.Resource.
func (a *apparmor) Apply(ctx context.Context) error {
	if _, err := a.running(); err != nil {
		return err
	}
	before, err := conffile.Save(a.host, apparmorGrub)
	if err != nil {
		return err
	}
	if err := conffile.Apply(a.host, a.file()); err != nil {
		return err
	}
	if _, err := command.Run(ctx, a.host, host.Command{Path: "update-grub", Timeout: grubTimeout}); err != nil {
		// The file was being removed. Put it back, so that the next check retries.
		if a.unlisted {
			return errors.Join(err, conffile.Restore(a.host, before))
		}
		// Remove the file, so that the next check retries.
		return errors.Join(err, conffile.Remove(a.host, apparmorGrub))
	}
	return nil
}
