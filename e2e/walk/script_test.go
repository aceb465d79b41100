package walk

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
)

// steps is the number of random commands in a generated script.
const steps = 20

var (
	// choice is a part of a pattern of which one alternative is drawn.
	choice       = regexp.MustCompile(`<([^<>]*)>`)
	placeholders = strings.NewReplacer("POOL", "<db|db|db|db|db|web>", "SLOT", "<db-1|db-1|db-1|db-2|db-2|db-3|web-1>",
		"PROVIDER", "<east|west|north>")
)

// expand returns all strings that a pattern can produce. For example, "size: <1|2>" yields "size: 1" and "size: 2".
func expand(pattern string) (all []string) {
	pattern = placeholders.Replace(pattern)
	at := choice.FindStringSubmatchIndex(pattern)
	if at == nil {
		return []string{pattern}
	}
	for alternative := range strings.SplitSeq(pattern[at[2]:at[3]], "|") {
		all = append(all, expand(pattern[:at[0]]+alternative+pattern[at[1]:])...)
	}
	return all
}

func pick[T any](dice *rand.Rand, from []T) T { return from[dice.IntN(len(from))] }

// themes bias a seed towards some commands and edits. With uniform odds, the four or five steps that trigger a bug would rarely occur
// together.
var themes = []struct {
	verbs []string
	edits [][]string
}{
	{},
	{[]string{"apply", "scale", "rollout undo", "machine replace"}, [][]string{moves, diskEdits, diskEdits}},
	{[]string{"apply", "fault", "rollout undo", "workflow run"}, [][]string{configs, configs, policies}},
	{[]string{"apply", "fault", "cloud", "scale", "delete machine", "machine hold"}, [][]string{moves, moves, policies}},
	{[]string{"apply", "rollout undo", "workflow run"}, [][]string{balancers, configs, configs, policies}},
}

// generateScript returns the random test script for a seed: lines such as "scale db 3", "fault dies db-1" and "wait 20s", which
// verbs_test.go defines. "settle" ends all faults and waits until the pools match their specs. It is rare, so most steps start while
// earlier ones are still in progress.
func generateScript(seed uint64) []string {
	dice := rand.New(rand.NewPCG(seed, 0))
	theme := themes[seed%uint64(len(themes))]
	var patterns []string
	for _, v := range verbs() {
		if slices.Contains(theme.verbs, v.name) || dice.IntN(5) == 0 {
			v.weight *= 4
		}
		patterns = append(patterns, slices.Repeat([]string{v.name + " " + v.argument}, v.weight)...)
	}
	groups := slices.Concat(edits, slices.Repeat(theme.edits, 8))
	script := []string{fmt.Sprint("order ", seed), pick(dice, expand("apply db<| add wal| loadBalancers: [{name: sim-a}]>")), "settle"}
	for range steps {
		var some []string
		for range pick(dice, []int{1, 1, 2, 2, 3}) {
			some = append(some, pick(dice, expand(pick(dice, pick(dice, groups)))))
		}
		script = append(script, strings.Replace(pick(dice, expand(pick(dice, patterns))), "EDITS", strings.Join(some, "; "), 1))
		if strings.HasPrefix(script[len(script)-1], "apply db") && dice.IntN(4) == 0 {
			// Aim a fault at the rollout: a machine's interruption lasts only seconds, so random timing would rarely hit it.
			script = append(script, pick(dice, expand("wait <2|4|8|20|44|48|52>s")))
			script = append(script, pick(dice, expand("fault <dies|dies|silent|spot> db-1<|| replacement>")))
		}
		if longest := pick(dice, []int{0, 4, 20, 60, 300}); longest == 0 {
			script = append(script, "settle")
		} else {
			script = append(script, fmt.Sprintf("wait %ds", dice.IntN(longest)))
		}
	}
	if seed%4 == 1 {
		script = withRows(dice, script)
	}
	if seed%3 == 0 {
		return withRestore(dice, script)
	}
	return script
}

// withRows makes the pool db back up data from the start, so that clients write rows to it. It also adds three steps that concern
// such data.
func withRows(dice *rand.Rand, script []string) []string {
	const backups = "backups: <{paths: [/srv/rows]}|{paths: [/srv/rows]}|{paths: [/data/rows]}|{dump: dump, load: load}>"
	script[1] = pick(dice, expand("apply db <|drop data; |drop data; |unkeep data; >"+backups))
	for range 3 {
		steps := pick(dice, expand(pick(dice, []string{
			"machine replace SLOT<|| --abandon>;wait <4|20|60|300>s",
			"fault cut-off SLOT;wait <1|35>m",
			"apply db <backups.startEmpty: true|backups.startEmpty: false|safety.maxSurge: 0|hardware.cpus: 8>;wait 20s",
		})))
		at := 3 + dice.IntN(len(script)-3)
		script = slices.Insert(script, at, strings.Split(steps, ";")...)
	}
	return script
}

// withRestore saves the state at any point of a script, and restores it up to eight verbs later.
func withRestore(dice *rand.Rand, script []string) []string {
	save := 3 + dice.IntN(len(script)-3)
	restore := min(save+dice.IntN(17), len(script))
	const recovery = "snapshot restore<| after all servers are lost>,wait <4|90|600>s<|,catch up|,catch up>,wait 20s<|,cluster resume|,settle>"
	lines := strings.Split(pick(dice, expand(recovery)), ",")
	return slices.Concat(script[:save], []string{"snapshot save"}, script[save:restore], lines, script[restore:])
}

// shrink minimizes a failing script by removing lines and edits as long as it still fails.
func shrink(script []string, fails func([]string) bool) []string {
	try := func(from, to int, instead ...string) bool {
		shorter := slices.Concat(script[:from], instead, script[to:])
		if !fails(shorter) {
			return false
		}
		script = shorter
		return true
	}
	for _, n := range []int{16, 8, 4, 2, 1, 1} {
		for end := len(script); end > n; end -= n {
			try(end-n, end)
		}
	}
	for i, line := range script {
		words := strings.SplitN(line, " ", 3)
		if words[0] != "apply" || len(words) < 3 {
			continue
		}
		all := strings.Split(words[2], "; ")
		for k := range slices.Backward(all) {
			if fewer := slices.Concat(all[:k], all[k+1:]); try(i, i+1, strings.TrimSpace("apply "+words[1]+" "+strings.Join(fewer, "; "))) {
				all = fewer
			}
		}
	}
	return script
}

// readScript returns the lines of a script file, without comments and blank lines.
func readScript(file string) []string {
	lines := strings.Split(string(must(os.ReadFile(file))), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" || line[0] == '#' })
}
