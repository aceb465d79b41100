package sshd

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// refusedPath stores the configuration lines that sshd rejects, with its error messages.
	refusedPath = conffile.StateDir + "/sshd-refused.json"
	// trialPath is used to test settings in isolation.
	trialPath  = "/run/provisionr-agent/sshd-trial.conf"
	maxRefused = 1 << 20
)

// refusal matches sshd's error for a line (fatal and error in servconf.c).
var refusal = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^` + regexp.QuoteMeta(trialPath) + `:? line 1: *(.*)$`)
})

// loadRejected returns the stored configuration lines that sshd rejected, with its error messages.
func loadRejected(h *host.Host) (map[string]string, error) {
	var list map[string]string
	err := conffile.LoadJSON(h, refusedPath, maxRefused, &list)
	return list, err
}

// findRejected finds the settings that sshd rejects, so that the rest can be applied. It tests each alone, and then in combination.
func (c *config) findRejected(ctx context.Context) (map[string]string, error) {
	list := make(map[string]string)
	var rest []string
	for _, word := range slices.Sorted(maps.Keys(c.settings)) {
		line := word + " " + c.settings[word]
		message, err := c.testLines(ctx, line)
		if err != nil {
			return nil, err
		}
		if at := refusal().FindStringSubmatch(message); at != nil {
			list[line] = at[1]
		} else {
			rest = append(rest, line)
		}
	}
	if err := c.findRejectedCombination(ctx, rest, list); err != nil {
		return nil, err
	}
	if err := conffile.Remove(c.host, trialPath); err != nil {
		return nil, err
	}
	return list, conffile.SaveJSON(c.host, refusedPath, list)
}

// findRejectedCombination tests the lines together. If sshd rejects them, it adds to list the one line whose removal helps, or else all.
func (c *config) findRejectedCombination(ctx context.Context, lines []string, list map[string]string) error {
	why, err := c.testLines(ctx, lines...)
	if err != nil || why == "" {
		return err
	}
	// sshd may reject any configuration, for example if it has no host keys.
	if always, err := c.testLines(ctx); err != nil || always != "" {
		return err
	}
	for i, line := range lines {
		others, err := c.testLines(ctx, slices.Delete(slices.Clone(lines), i, i+1)...)
		if err != nil {
			return err
		}
		if others == "" {
			list[line] = why
			return nil
		}
	}
	for _, line := range lines {
		list[line] = why
	}
	return nil
}

// testLines returns sshd's first error for the configuration lines, or "".
func (c *config) testLines(ctx context.Context, lines ...string) (string, error) {
	if err := conffile.Apply(c.host, &conffile.File{Path: trialPath, Content: []byte(strings.Join(lines, "\n") + "\n"), Mode: 0o600}); err != nil {
		return "", err
	}
	r, err := c.host.Commands.Run(ctx, host.Command{Path: "sshd", Args: []string{"-t", "-f", trialPath}, Timeout: testTimeout})
	if err != nil {
		return "", errs.New(errs.Unavailable, "cannot ask sshd about its settings: %w", err)
	}
	if r.Exit == 0 {
		return "", nil
	}
	message, _, _ := strings.Cut(strings.TrimSpace(string(r.Stderr)), "\n")
	return cmp.Or(strings.TrimRight(message, ".\r "), "no reason given"), nil
}

// rejectedSettings is the resource that reports the settings that were omitted because sshd rejects them.
type rejectedSettings struct{ config *config }

// Name implements converge.Resource.
func (s *rejectedSettings) Name() string { return "ssh/settings" }

// Traits implements converge.Resource.
func (*rejectedSettings) Traits() converge.Traits {
	return converge.Traits{After: []string{"sshd/config"}}
}

func (s *rejectedSettings) text(list map[string]string) string {
	var words []string
	for _, word := range slices.Sorted(maps.Keys(s.config.settings)) {
		if why, ok := list[word+" "+s.config.settings[word]]; ok {
			words = append(words, word+" "+s.config.settings[word]+": "+why)
		}
	}
	return strings.Join(words, "; ")
}

// Check implements converge.Resource.
func (s *rejectedSettings) Check(context.Context) (converge.Change, error) {
	list, err := loadRejected(s.config.host)
	if text := s.text(list); text != "" {
		return converge.Change{Diff: "settings that sshd refuses: " + text}, err
	}
	return converge.Change{}, err
}

// Apply implements converge.Resource. It tests the settings again, since sshd may have been upgraded.
func (s *rejectedSettings) Apply(ctx context.Context) error {
	list, err := s.config.findRejected(ctx)
	if err != nil {
		return err
	}
	if text := s.text(list); text != "" {
		return errs.New(errs.Invalid, "sshd refuses a setting; all others are applied: %s: correct ssh.settings", text)
	}
	return nil
}

// test validates the complete configuration with sshd.
func (c *config) test(ctx context.Context) error {
	if _, err := command.Run(ctx, c.host, host.Command{Path: "sshd", Args: []string{"-t"}, Timeout: testTimeout}); err != nil {
		return errs.New(errs.Invalid, "cannot configure sshd: it refuses the configuration, which was rolled back: %w", err).
			WithHint("correct ssh.settings in the manifest")
	}
	return nil
}
