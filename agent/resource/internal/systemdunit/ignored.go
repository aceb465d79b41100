package systemdunit

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// verdictsPath has what systemd said of each unit file of the pool, so that it is asked once for each content.
	verdictsPath     = conffile.StateDir + "/unit-verdicts.json"
	maxVerdictsBytes = 4 << 20
	// maxIgnored is the number of lines that are quoted for one file, and maxQuote the bytes of each line and of its reason.
	maxIgnored = 10
	maxQuote   = 200
	// scratchDir is in memory and private, because a unit file may hold a secret.
	scratchDir    = "/run/provisionr-agent/unit-to-verify"
	verifyTimeout = 30 * time.Second
)

// verdict lists the lines that systemd ignores in one version of a file.
type verdict struct {
	Path    string   `json:"path"`
	Sum     string   `json:"sum"`
	Ignored []string `json:"ignored,omitempty"`
	// Found means that this version was on the machine before anything was vetted.
	Found bool `json:"found,omitempty"`
}

func sumOf(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

func loadVerdicts(h *host.Host) (all []verdict, err error) {
	err = conffile.LoadJSON(h, verdictsPath, maxVerdictsBytes, &all)
	return all, err
}

// Vet returns a [converge.Refusal] of the resource subject if systemd would ignore a line of f. It lets a version pass that the machine
// has been found with, so that its drift is repaired and a change can be undone. Files that are no unit or drop-in always pass.
func Vet(ctx context.Context, h *host.Host, subject string, f *conffile.File) error {
	if f.Absent || len(f.Content) == 0 || !IsUnitFile(f.Path) {
		return nil
	}
	all, err := loadVerdicts(h)
	if err != nil {
		return err
	}
	sum := sumOf(f.Content)
	i := slices.IndexFunc(all, func(v verdict) bool { return v.Path == f.Path && v.Sum == sum })
	if i < 0 {
		ignored, answered := askSystemd(ctx, h, f.Path, f.Content)
		if !answered {
			return ctx.Err()
		}
		i, all = len(all), append(all, verdict{Path: f.Path, Sum: sum, Ignored: ignored})
		if err := conffile.SaveJSON(h, verdictsPath, all); err != nil {
			return err
		}
	}
	if len(all[i].Ignored) == 0 || all[i].Found {
		return nil
	}
	return &converge.Refusal{Subject: subject, Why: converge.Failure{
		Kind: agentv1.FailureKind_FAILURE_KIND_UNIT, Cause: all[i].describe(), Evidence: all[i].Ignored,
		Next: "correct or remove these lines; the file stays as it is, and running services go on",
	}}
}

func (v verdict) describe() string {
	what := fmt.Sprintf("systemd ignores %s of %s: ", text.Count(len(v.Ignored), "line"), v.Path)
	return what + strings.Join(v.Ignored, "; ")
}

// Survey asks systemd about those of the pool's files that are in place without having been vetted, as after an upgrade or an adoption.
// It forgets the verdicts that are of no further use.
func Survey(ctx context.Context, h *host.Host, paths []string) error {
	known, err := loadVerdicts(h)
	if err != nil {
		return err
	}
	var kept []verdict
	for _, name := range paths {
		content, err := h.ReadFile(name)
		if err != nil {
			continue // The file's own resource deals with that.
		}
		sum, judged := sumOf(content), false
		for _, v := range known {
			if v.Path == name && (v.Sum == sum || v.Found && len(v.Ignored) > 0) {
				kept, judged = append(kept, v), judged || v.Sum == sum
			}
		}
		if judged {
			continue
		}
		if ignored, answered := askSystemd(ctx, h, name, content); answered {
			kept = append(kept, verdict{Path: name, Sum: sum, Ignored: ignored, Found: true})
		}
	}
	if slices.EqualFunc(known, kept, func(a, b verdict) bool { return a.Path == b.Path && a.Sum == b.Sum }) {
		return nil
	}
	if len(kept) == 0 {
		return conffile.Remove(h, verdictsPath)
	}
	return conffile.SaveJSON(h, verdictsPath, kept)
}

// IgnoredInPlace describes the ignored lines of the first file that has some and is in place, or returns "".
func IgnoredInPlace(h *host.Host) (string, error) {
	all, err := loadVerdicts(h)
	for _, v := range all {
		if len(v.Ignored) == 0 {
			continue
		}
		if content, err := h.ReadFile(v.Path); err == nil && sumOf(content) == v.Sum {
			return v.describe(), nil
		}
	}
	return "", err
}

// unitFile matches the path of a system's unit or drop-in (systemd.unit(5)). Its groups are the unit's name without its type, which is
// empty in a drop-in for all units of a type, and that type.
var unitFile = regexp.MustCompile(`^/(?:etc|run|lib|usr/lib|usr/local/lib)/systemd/system/(?:([^/]+)\.)?` +
	`(service|socket|timer|path|mount|automount|swap|target|slice)(\.d/[^/]+\.conf)?$`)

// IsUnitFile reports whether systemd loads a path as a unit or drop-in.
func IsUnitFile(name string) bool { return unitFile.MatchString(name) }

// askSystemd has systemd's own parser read a file by itself, and returns the lines that it ignores or cannot use. It reports false if
// systemd gave no answer, which is no reason to refuse a change.
func askSystemd(ctx context.Context, h *host.Host, name string, content []byte) (ignored []string, answered bool) {
	parts := unitFile.FindStringSubmatch(name)
	unit, standsForMany := parts[1]+"."+parts[2], parts[1] == "" || strings.HasSuffix(parts[1], "@") || strings.HasSuffix(parts[1], "-")
	if parts[1] == "" {
		unit = "any" + unit
	}
	// Without the agent's header, systemd counts the lines as the manifest has them.
	source := strings.TrimPrefix(string(content), Header)
	copied := path.Join(scratchDir, unit)
	defer conffile.RemoveAll(h, scratchDir)
	err := errors.Join(conffile.RemoveAll(h, scratchDir), h.MkdirAll(path.Dir(scratchDir), 0o755), h.MkdirAll(scratchDir, 0o700))
	// A drop-in has the syntax of a unit. What it lacks to be one is not reported as the fault of a line.
	if err != nil || h.WriteFile(copied, []byte(source), host.Attributes{Mode: 0o644}) != nil {
		return nil, false
	}
	copied = filepath.Join(h.Root, copied)
	r, err := h.Commands.Run(ctx, host.Command{
		Path: "systemd-analyze", Args: []string{"verify", "--man=no", copied}, Timeout: verifyTimeout,
		// No other unit is loaded, so none can be blamed.
		Env: []string{"SYSTEMD_UNIT_PATH=" + filepath.Dir(copied), "SYSTEMD_LOG_LEVEL=warning", "SYSTEMD_LOG_TARGET=console"},
	})
	if err != nil {
		return nil, false
	}
	lines, masks := strings.Split(source, "\n"), h.Masks()
	for message := range strings.Lines(string(r.Stderr)) {
		rest, aboutFile := strings.CutPrefix(strings.TrimSpace(message), copied+":")
		number, reason, _ := strings.Cut(rest, ": ")
		n, err := strconv.Atoi(number)
		if !aboutFile || err != nil || n < 1 || n > len(lines) || !rejects.MatchString(reason) || tolerates.MatchString(reason) {
			continue
		}
		line := settingAt(lines, n-1)
		// The name of the unit is not known, so the value that systemd has tried is not the real one.
		if standsForMany && nameSpecifier.MatchString(line) && !strings.HasPrefix(reason, "Unknown ") {
			continue
		}
		// systemd may quote a part of a secret, which no mask would recognise.
		if masked := masks.Replace(line); masked != line {
			line, reason = masked, reason[:strings.IndexAny(reason+":", `:'"`)]
		}
		quote := fmt.Sprintf("line %d, `%s`: %s", n, text.Clip(line, maxQuote), text.Clip(strings.TrimSuffix(reason, "."), maxQuote))
		if ignored = append(ignored, strings.ToValidUTF8(quote, "?")); len(ignored) == maxIgnored {
			break
		}
	}
	return ignored, true
}

var (
	// rejects matches what systemd says of a line that has no effect, or that keeps the unit from loading. Its other remarks, such as
	// that a setting is deprecated or unsafe, are about lines that work.
	rejects = regexp.MustCompile(`(?i)\bignor(ing|ed)\b|^(failed to|invalid|neither a valid|unbalanced|executable|empty path)\b|\bnot (absolute|valid)\b`)
	// tolerates matches remarks that need no correction. An unknown escape is passed on as it is, a program may be installed later, and
	// the timers that the servers write have a setting without which they also work before systemd 247.
	tolerates     = regexp.MustCompile(`^Ignoring unknown escape sequences|not found in path|^Unknown .* 'FixedRandomDelay'`)
	nameSpecifier = regexp.MustCompile(`%[iIjJfnNpP]`)
)

// settingAt returns the setting that ends in lines[i]. systemd names the last line of one that is continued with backslashes.
func settingAt(lines []string, i int) string {
	setting := strings.TrimSpace(lines[i])
	for i--; i >= 0 && strings.HasSuffix(lines[i], `\`); i-- {
		setting = strings.TrimSpace(strings.TrimSuffix(lines[i], `\`)) + " " + setting
	}
	return setting
}
