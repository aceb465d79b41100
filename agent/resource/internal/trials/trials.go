// Package trials runs the costly parts of proofs, such as a real login, only when their inputs have changed or their result is old.
package trials

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// dir holds the results. It is empty after a boot, so that all is tried again.
	dir        = "/run/provisionr-agent/trials/"
	maxResults = 4 << 20
	// atOnce trials run side by side, and none begins later than budget after the first. The rest are left for the next round.
	atOnce = 4
	budget = 15 * time.Second
)

// Trial is one costly observation.
type Trial struct {
	Name string
	// Inputs changes whenever the result is likely to. See [Stamp].
	Inputs string
	Run    func(context.Context) Result
}

// Result is the zero value if a trial has passed.
type Result struct {
	// Problem says what is wrong, and Untested what could not be observed.
	Problem  string `json:"problem,omitempty"`
	Untested string `json:"untested,omitempty"`
}

// lifetime is how long a result holds while its inputs stay the same.
func (r Result) lifetime() time.Duration {
	switch {
	case r.Problem != "":
		return time.Minute
	case r.Untested != "":
		return time.Hour
	}
	return 24 * time.Hour
}

type stored struct {
	Result
	Inputs string    `json:"inputs"`
	At     time.Time `json:"at"`
}

// Run returns the problems that the trials find, and what they leave untested. subject names their kind, in the plural. Nothing is
// tried while a part of a change waits for the machine's turn, because the other part alone may well fail.
func Run(ctx context.Context, p *prove.Round, subject string, all []Trial) (problems, untested []string) {
	if len(all) == 0 {
		return nil, nil
	}
	if run, err := p.Run(); err == nil && slices.ContainsFunc(run.Outcomes, func(o converge.Outcome) bool { return o.Waits() }) {
		return nil, []string{subject + ", while a change waits for its turn"}
	}
	// The file is only a cache: if it cannot be read or written, the trials are repeated.
	var before map[string]stored
	_ = conffile.LoadJSON(p.Host, dir+subject+".json", maxResults, &before)
	after := map[string]stored{}
	for i, r := range refresh(ctx, all, before) {
		if r.At.IsZero() {
			untested = append(untested, "further "+subject+", which follow within minutes")
			continue
		}
		after[all[i].Name], problems, untested = r, append(problems, r.Problem), append(untested, r.Untested)
	}
	if !maps.Equal(before, after) && ctx.Err() == nil {
		_ = conffile.SaveJSON(p.Host, dir+subject+".json", after)
	}
	return distinct(problems), distinct(untested)
}

// refresh returns a current result for each trial, or the zero value if there was no time for it.
func refresh(ctx context.Context, all []Trial, before map[string]stored) []stored {
	results, began := make([]stored, len(all)), time.Now()
	var running errgroup.Group
	running.SetLimit(atOnce)
	for i, t := range all {
		inputs := fmt.Sprintf("%x", sha256.Sum256([]byte(t.Inputs)))
		if r := before[t.Name]; r.Inputs == inputs && time.Since(r.At).Abs() < r.lifetime() {
			results[i] = r
		} else if time.Since(began) < budget {
			running.Go(func() error {
				results[i] = stored{t.Run(ctx), inputs, time.Now()}
				return nil
			})
		}
	}
	_ = running.Wait() // No trial returns an error.
	return results
}

func distinct(texts []string) []string {
	slices.Sort(texts)
	return slices.DeleteFunc(slices.Compact(texts), func(text string) bool { return text == "" })
}

// Stamp returns a text that changes when a file that matches a pattern does, or the mode or owner of such a directory. It reads no file.
func Stamp(h *host.Host, patterns ...string) string {
	sum := sha256.New()
	for _, pattern := range patterns {
		names, _ := filepath.Glob(filepath.Join(h.Root, pattern))
		for _, name := range names {
			info, err := os.Stat(name)
			if err != nil {
				continue
			}
			st := info.Sys().(*syscall.Stat_t)
			fmt.Fprintln(sum, name, st.Mode, st.Uid, st.Gid)
			if !info.IsDir() {
				fmt.Fprintln(sum, st.Ino, st.Size, st.Ctim)
			}
		}
	}
	return string(sum.Sum(nil))
}

// AccountFiles are the patterns of the files with which PAM and the C library decide about any account.
func AccountFiles() []string {
	return []string{"/etc/passwd", "/etc/group", "/etc/shadow", "/etc/nsswitch.conf", "/etc/pam.d/*", "/etc/security/*", "/etc/security/*.d/*"}
}
