//go:build machine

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

// walkManifest is a pool whose service logs its starts and stops to a journal file on each disk. If it starts on a disk without a
// journal, it records that in /var/empty-starts.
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

// walkPool has the values that the test varies in walkManifest. A new version restarts the service.
type walkPool struct {
	provider      string
	size, version int
	disks         []walkDisk
}

// walkDisk is a disk in the manifest. The model identifies it by its label, because its position and path can change.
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

// volume is the expected content of one disk. Names that are hard links share a pointer in files.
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
	// wantPool is the spec that the slot's machine must have, and lastPool is the spec that it had at the last check.
	wantPool, lastPool walkPool
	// replaced is true if a plan or a command has announced a new machine since the last check.
	replaced bool
	// volumes has the expected content of each disk, by label. A disk without an entry must be empty.
	volumes map[string]*volume
}

// walk is the state of TestWalkOnBootedMachines: a cluster on which it runs random operations, and a model of the expected result.
type walk struct {
	*harness.Cluster
	rand *rand.Rand
	// pool is the spec that was applied last, and plan is the text of its plan. beforeMove is the spec that undoing the move restores.
	pool, beforeMove walkPool
	plan             string
	slots            []*walkSlot
	// leftBehind is the content of the disk that a replacement did not take over because it was not kept at the time.
	leftBehind map[string]*volume
	serial     int
}

func (w *walk) activeSlots() []*walkSlot { return w.slots[:w.pool.size] }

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

func (w *walk) getMachine(name string) (m walkMachine) {
	w.T.Helper()
	if err := json.Unmarshal([]byte(w.CLI("get", "machine", name, "-o", "json")), &m); err != nil {
		w.T.Fatal(err)
	}
	return m
}

// inspectScript prints the disks on which the service started without a journal, and then "= size : journal : files" for each disk. It
// ends with sync, so that everything it printed must survive if the machine is killed.
const inspectScript = `
if [ -e /var/empty-starts ]; then cat /var/empty-starts; rm /var/empty-starts; fi
for path in %s; do
	cd $path
	echo =; echo $(($(stat -fc '%%b*%%S' .) >> 20)); echo :; cat journal; echo :
	find . -name 'f*' -printf '%%P %%n\n' | while read name links; do read content <$name || :; echo $name $links $content; done
done
sync`

// check compares each slot with its model.
func (w *walk) check() {
	for _, s := range w.activeSlots() {
		m := w.getMachine(s.name)
		wasReplaced := m.Metadata.Name != s.machine
		if m.Spec.Provider != s.wantPool.provider || wasReplaced != s.replaced {
			w.T.Errorf("%s was %s and is %+v, want it at %s, replaced: %t", s.name, s.machine, m, s.wantPool.provider, s.replaced)
		}
		paths := s.wantPool.paths()
		sections := strings.Split(w.sh(s.name, fmt.Sprintf(inspectScript, strings.Join(paths, " "))), "=")
		for _, d := range s.wantPool.disks {
			isNew := s.volumes[d.label] == nil
			if empty := slices.Contains(strings.Fields(sections[0]), d.path); empty != isNew {
				w.T.Errorf("%s: the service started on an empty %s: %t, want %t", s.name, d.path, empty, isNew)
			}
			if isNew {
				s.volumes[d.label] = &volume{files: map[string]*string{}}
			}
			parts := strings.Split(sections[1+slices.Index(paths, d.path)], ":")
			w.checkDisk(s, d, strings.TrimSpace(parts[0]), strings.TrimSpace(parts[2]))
			w.checkJournal(s, d, parts[1])
			if isNew {
				w.populate(slotDisk{s, d})
			}
		}
		s.machine, s.lastPool, s.replaced = m.Metadata.Name, s.wantPool, false
	}
}

func (w *walk) checkDisk(s *walkSlot, d walkDisk, size, files string) {
	// Check only a lower bound, because a slot that had no machine when a move lowered the size keeps its larger disk.
	if mib, _ := strconv.Atoi(size); mib>>10+1 < d.gib {
		w.T.Errorf("%s: %s has %s MiB, want nearly %d GiB", s.name, d.path, size, d.gib)
	}
	got := slices.Sorted(strings.FieldsFuncSeq(files, func(r rune) bool { return r == '\n' }))
	if diff := cmp.Diff(s.volumes[d.label].listing(), got); diff != "" {
		w.T.Errorf("%s: names, links and contents in %s (-want +got):\n%s", s.name, d.path, diff)
	}
}

// checkJournal checks that the journal has lost no entry, and that the service restarted only if a change, move or replacement required
// it.
func (w *walk) checkJournal(s *walkSlot, d walkDisk, journal string) {
	v := s.volumes[d.label]
	added, complete := strings.CutPrefix(journal, v.journal)
	if !complete {
		w.T.Errorf("%s: the journal in %s was %q, and is %q", s.name, d.path, v.journal, journal)
	}
	var events []string
	for word := range strings.FieldsSeq(added) {
		if word == "stop" || word[0] == 'v' {
			events = append(events, word)
		}
	}
	version := fmt.Sprint("v", s.wantPool.version)
	var want []string
	switch moved := s.machine != "" && s.wantPool.provider != s.lastPool.provider; {
	case moved, !s.replaced && s.wantPool.version != s.lastPool.version:
		want = []string{"stop", version} // After a move, the entry "stop" shows that the final pass of the copy ran.
	case s.replaced:
		want = []string{version}
	}
	if s.replaced { // Ignore earlier entries: the old machine may have stopped cleanly, or been started only for the copy.
		events = events[max(0, len(events)-len(want)):]
	}
	if !slices.Equal(events, want) {
		w.T.Errorf("%s: the service has logged %q in %s, want %q", s.name, events, d.path, want)
	}
	v.journal = journal
}
