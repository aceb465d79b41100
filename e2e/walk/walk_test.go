package walk

import (
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	first   = flag.Uint64("seed", 1, "the first seed")
	seeds   = flag.Uint64("seeds", 16, "how many seeds to walk")
	during  = flag.Duration("for", 0, "walk further seeds until this time is over")
	shrinks = flag.Int("shrink", 3, "how many failures to shrink")
	scripts = flag.String("scripts", "testdata/*.txt", "the scripts to replay")
	trace   = flag.Bool("steps", false, "print steps, plans and events")
)

// TestSeeds generates a random script of operator commands and faults for each seed, and runs it. The first failing scripts are
// minimized and printed.
func TestSeeds(t *testing.T) {
	counts, seed, failures := map[string]int{}, *first, 0
	for began := time.Now(); seed < *first+*seeds || time.Since(began) < *during; seed++ {
		if walked := seed - *first; walked > 0 && walked%100 == 0 {
			t.Logf("%d seeds so far: %d failed", walked, failures)
		}
		script := generateScript(seed)
		r := runScript(t, script)
		for what, n := range r.counts {
			counts[what] += n
		}
		if r.failedCheck == "" {
			continue
		}
		if failures++; failures <= *shrinks {
			script = shrink(script, func(shorter []string) bool { return runScript(t, shorter).failedCheck == r.failedCheck })
			r.detail = runScript(t, script).detail + "\n" + strings.Join(script, "\n")
		}
		t.Errorf("seed %d: %s: %s", seed, r.failedCheck, r.detail)
	}
	t.Logf("seeds %d to %d: %d failed", *first, seed-1, failures)
	for _, kind := range []string{"steps: ", "refused: ", "waits: ", "seen: "} {
		var all []string
		for _, key := range slices.Sorted(maps.Keys(counts)) {
			if what, ok := strings.CutPrefix(key, kind); ok {
				all = append(all, fmt.Sprint(what, " ", counts[key]))
			}
		}
		t.Log(kind + strings.Join(all, ", "))
	}
}

// TestScripts replays the saved scripts in testdata.
func TestScripts(t *testing.T) {
	for _, file := range must(filepath.Glob(*scripts)) {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			if r := runScript(t, readScript(file)); r.failedCheck != "" {
				t.Errorf("%s: %s", r.failedCheck, r.detail)
			}
		})
	}
}

// The same seed must produce the same history, and another scheduling order (the script's first line) a different one.
func TestASeedDecidesTheRun(t *testing.T) {
	for seed := *first; seed <= *first+*seeds/10; seed++ {
		script := generateScript(seed)
		once := runScript(t, script)
		if a, b := once.history, runScript(t, generateScript(seed)).history; !slices.Equal(a, b) {
			for len(a) > 4 && len(b) > 4 && slices.Equal(a[:4], b[:4]) {
				a, b = a[1:], b[1:]
			}
			t.Errorf("seed %d gave\n%q, and then\n%q", seed, a[:4], b[:4])
		}
		if script[0] += "0"; seed == *first && slices.Equal(runScript(t, script).history, once.history) {
			t.Errorf("seed %d has the same history in another order", seed)
		}
	}
}

// The fake failure needs the edit "this" and the line "that", so shrinking must remove everything else except the script's first line.
func TestShrinkKeepsWhatFails(t *testing.T) {
	got := shrink(slices.Insert(generateScript(1), 9, "apply db swap; this; insert", "settle", "that"), func(script []string) bool {
		return strings.Contains(strings.Join(script, " "), "this") && slices.Contains(script, "that")
	})
	if want := []string{"order 1", "apply db this", "that"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
