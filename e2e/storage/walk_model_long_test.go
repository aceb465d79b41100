//go:build machine && long

package storage

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/harness"
)

// walkManifest has a service that keeps a journal open on each disk. It notes on the root disk where it found none.
const walkManifest = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: %d
  provider: %s
  os: {distribution: debian, release: "12"}
  hardware: {cpus: 1, memoryMib: 768, diskGib: 8, disks: [%s]}
  filesystems: [%s]
  files:
    - path: /etc/store
      content: |
        for path in %s; do
          [ -s $path/journal ] || echo $path >>/var/empty-starts
          exec {fd}>>$path/journal
          journals+=($fd)
        done
        note() { for fd in ${journals[@]}; do echo "$1" >&$fd; done; }
        trap 'note stop; exit 0' TERM
        note "start v%d $SRANDOM"
        systemd-notify --ready
        while :; do sleep 5 & wait; note tick; done
  services:
    - name: store
      restartOn: [/etc/store]
      content: |
        [Service]
        Type=notify
        NotifyAccess=all
        ExecStart=/bin/bash /etc/store
  # The test kills a machine, and by default would wait two minutes for its replacement to begin.
  safety: {silentAfter: 60s, whenStopped: replace}
  rollout: {pause: true}
`

// walkPool is what the operator varies in the manifest.
type walkPool struct {
	provider      string
	size, version int
	disks         []walkDisk
}

// walkDisk is known to the model by its label, whatever its position and path are.
type walkDisk struct {
	label, path string
	gib         int
	keep        bool
}

func (p walkPool) clone() walkPool {
	p.disks = slices.Clone(p.disks)
	return p
}

func (p walkPool) paths() (all []string) {
	for _, d := range p.disks {
		all = append(all, d.path)
	}
	slices.Sort(all)
	return all
}

func (p walkPool) String() string {
	var disks, mounts []string
	for i, d := range p.disks {
		disks = append(disks, fmt.Sprintf("{sizeGib: %d, keep: %t}", d.gib, d.keep))
		mounts = append(mounts, fmt.Sprintf("{path: %s, disk: %d, label: %s}", d.path, i+1, d.label))
	}
	paths := strings.Join(p.paths(), " ")
	return fmt.Sprintf(walkManifest, p.size, p.provider, strings.Join(disks, ", "), strings.Join(mounts, ", "), paths, p.version)
}

// volume is the data of one disk. Names that are hard links share their content.
type volume struct {
	files map[string]*string
	// journal is what the service had written at the last check.
	journal string
}

// listing returns a sorted line for each name, with its number of links and its content.
func (v *volume) listing() (lines []string) {
	links := map[*string]int{}
	for _, content := range v.files {
		links[content]++
	}
	for name, content := range v.files {
		lines = append(lines, fmt.Sprintf("%s %d %s", name, links[content], *content))
	}
	slices.Sort(lines)
	return lines
}

// walkSlot is the model of a slot.
type walkSlot struct {
	name, machine string
	// runs is the pool that its machine must have, and ran the one that it had at the last check.
	runs, ran walkPool
	// replaced means that a plan or a command has announced another machine since then.
	replaced bool
	// volumes are by label. A disk without one must be empty.
	volumes map[string]*volume
}

// walk is the operator, with the model.
type walk struct {
	*harness.Cluster
	rand *rand.Rand
	// pool was applied last, with plan. unmoved is the one that an undo returns to.
	pool, unmoved walkPool
	plan          string
	slots         []*walkSlot
	// left is the data on the disk that is no longer kept.
	left   map[string]*volume
	serial int
}

func (w *walk) serving() []*walkSlot { return w.slots[:w.pool.size] }

func (w *walk) sh(machine, script string) string {
	w.T.Helper()
	return strings.TrimSpace(w.CLI("exec", "--timeout", "5m", machine, "--", "sh", "-ec", script))
}

// walkMachine is what the walk reads of a machine's JSON.
type walkMachine struct {
	Metadata struct{ Name string }
	Spec     struct{ Provider string }
	Status   struct {
		Agent struct{ Copy struct{ Done bool } }
	}
}

func (w *walk) get(name string) (m walkMachine) {
	w.T.Helper()
	if err := json.Unmarshal([]byte(w.CLI("get", "machine", name, "-o", "json")), &m); err != nil {
		w.T.Fatal(err)
	}
	return m
}

// inspection prints the empty starts, and for each disk its size, journal and files. It syncs, so that all it saw must survive a kill.
const inspection = `
if [ -e /var/empty-starts ]; then cat /var/empty-starts; rm /var/empty-starts; fi
for path in %s; do
	cd $path
	echo =; echo $(($(stat -fc '%%b*%%S' .) >> 20)); echo :; cat journal; echo :
	find . -name 'f*' -printf '%%P %%n\n' | while read name links; do read content <$name || :; echo $name $links $content; done
done
sync`

// check compares each slot with its model.
func (w *walk) check() {
	for _, s := range w.serving() {
		m := w.get(s.name)
		if m.Spec.Provider != s.runs.provider || (m.Metadata.Name != s.machine) != s.replaced {
			w.T.Errorf("%s was %s and is %+v, want it at %s, replaced: %t", s.name, s.machine, m, s.runs.provider, s.replaced)
		}
		paths := s.runs.paths()
		seen := strings.Split(w.sh(s.name, fmt.Sprintf(inspection, strings.Join(paths, " "))), "=")
		for _, d := range s.runs.disks {
			isNew := s.volumes[d.label] == nil
			if empty := slices.Contains(strings.Fields(seen[0]), d.path); empty != isNew {
				w.T.Errorf("%s: the service started on an empty %s: %t, want %t", s.name, d.path, empty, isNew)
			}
			if isNew {
				s.volumes[d.label] = &volume{files: map[string]*string{}}
			}
			parts := strings.Split(seen[1+slices.Index(paths, d.path)], ":")
			w.checkDisk(s, d, strings.TrimSpace(parts[0]), strings.TrimSpace(parts[2]))
			w.checkJournal(s, d, parts[1])
			if isNew {
				w.populate(place{s, d})
			}
		}
		s.machine, s.ran, s.replaced = m.Metadata.Name, s.runs, false
	}
}

func (w *walk) checkDisk(s *walkSlot, d walkDisk, size, files string) {
	// A slot that had no machine when a move lowered the size keeps its larger disk.
	if mib, _ := strconv.Atoi(size); mib>>10+1 < d.gib {
		w.T.Errorf("%s: %s has %s MiB, want nearly %d GiB", s.name, d.path, size, d.gib)
	}
	got := slices.Sorted(strings.FieldsFuncSeq(files, func(r rune) bool { return r == '\n' }))
	if diff := cmp.Diff(s.volumes[d.label].listing(), got); diff != "" {
		w.T.Errorf("%s: names, links and contents in %s (-want +got):\n%s", s.name, d.path, diff)
	}
}

// checkJournal checks that nothing the service wrote is gone, and that it was interrupted only for a cause.
func (w *walk) checkJournal(s *walkSlot, d walkDisk, journal string) {
	v := s.volumes[d.label]
	added, complete := strings.CutPrefix(journal, v.journal)
	if !complete {
		w.T.Errorf("%s: the journal in %s was %q, and is %q", s.name, d.path, v.journal, journal)
	}
	var events []string
	for _, word := range strings.Fields(added) {
		if word == "stop" || word[0] == 'v' {
			events = append(events, word)
		}
	}
	version := fmt.Sprint("v", s.runs.version)
	var want []string
	switch moved := s.machine != "" && s.runs.provider != s.ran.provider; {
	case moved, !s.replaced && s.runs.version != s.ran.version:
		want = []string{"stop", version} // Only a final pass can have brought the stop.
	case s.replaced:
		want = []string{version}
	}
	if s.replaced { // The machine before may have stopped in order, or have been started only to be copied from.
		events = events[max(0, len(events)-len(want)):]
	}
	if !slices.Equal(events, want) {
		w.T.Errorf("%s: the service has noted %q in %s, want %q", s.name, events, d.path, want)
	}
	v.journal = journal
}
