//go:build machine

package storage

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

const walkWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: append}
spec:
  parameters: [{name: file}]
  steps:
    - name: append
      machines:
        pool: db
        nonDisruptive: true
        steps: [{run: [sh, -c, 'printf once >>"$0"', "{{ .Params.file }}"]}]
`

// slotDisk is one disk of one slot. The steps of TestWalkOnBootedMachines in this file change files on such a disk, and make the same
// change in the model, which the test then compares with the machine.
type slotDisk struct {
	slot *walkSlot
	disk walkDisk
}

// files returns the model's contents of the disk's files, by name. Hard links share a pointer.
func (p slotDisk) files() map[string]*string { return p.slot.volumes[p.disk.label].files }

func (w *walk) randomSlotDisk() slotDisk {
	return slotDisk{w.slots[w.rand.IntN(w.pool.size)], *w.randomDisk()}
}

func (w *walk) randomDisk() *walkDisk { return &w.pool.disks[w.rand.IntN(len(w.pool.disks))] }

func (w *walk) randomFile(p slotDisk) string {
	return slices.Sorted(maps.Keys(p.files()))[w.rand.IntN(len(p.files()))]
}

// uniqueWord returns a new string for a file's name or content. Its prefix is random because rsync copies files in the order of their
// names.
func (w *walk) uniqueWord() string {
	w.serial++
	return fmt.Sprintf("f%02d-%04d", w.rand.IntN(100), w.serial)
}

func (w *walk) runOnDisk(p slotDisk, format string, args ...any) {
	w.T.Helper()
	w.sh(p.slot.name, "cd "+p.disk.path+"; "+fmt.Sprintf(format, args...))
}

// populate adds a file with three hard links in two directories.
func (w *walk) populate(p slotDisk) {
	a, b, c, content := w.uniqueWord(), w.uniqueWord(), "sub/"+w.uniqueWord(), w.uniqueWord()
	w.runOnDisk(p, "mkdir -p sub; echo %s >%s; ln %[2]s %[3]s; ln %[2]s %[4]s; sync", content, a, b, c)
	p.files()[a], p.files()[b], p.files()[c] = &content, &content, &content
}

func (w *walk) write() {
	p, name, content := w.randomSlotDisk(), w.uniqueWord(), w.uniqueWord()
	w.runOnDisk(p, "echo %s >%s", content, name)
	p.files()[name] = &content
}

func (w *walk) overwrite() { w.overwriteAt(w.randomSlotDisk()) }

// overwriteAt changes a file's content but keeps its size and time, so that only a checksum can reveal the change.
func (w *walk) overwriteAt(p slotDisk) {
	name, content := w.randomFile(p), w.uniqueWord()
	w.runOnDisk(p, "touch -r %s /run/time; echo %s >%[1]s; touch -r /run/time %[1]s", name, content)
	*p.files()[name] = content
}

func (w *walk) link() { w.linkAt(w.randomSlotDisk()) }

func (w *walk) linkAt(p slotDisk) {
	from, to := w.randomFile(p), "sub/"+w.uniqueWord()
	w.runOnDisk(p, "ln %s %s", from, to)
	p.files()[to] = p.files()[from]
}

func (w *walk) breakLink() {
	p := w.randomSlotDisk()
	w.detach(p, w.randomFile(p))
}

// detach gives a name an inode of its own, with the same content and attributes.
func (w *walk) detach(p slotDisk, name string) {
	w.runOnDisk(p, "cp -p %s copy; mv copy %[1]s", name)
	p.files()[name] = new(*p.files()[name])
}

func (w *walk) remove() {
	p := w.randomSlotDisk()
	name := w.randomFile(p)
	w.runOnDisk(p, "rm %s", name)
	if delete(p.files(), name); len(p.files()) == 0 {
		w.populate(p)
	}
}

// relink breaks a hard link, adds another and overwrites a file, on every disk. These changes are the hardest for the final pass of a
// move's copy to detect.
func (w *walk) relink() {
	for _, d := range w.pool.disks {
		p := slotDisk{w.slots[0], d}
		seen := map[*string]bool{}
		for _, name := range slices.Sorted(maps.Keys(p.files())) {
			if seen[p.files()[name]] {
				w.detach(p, name)
				break
			}
			seen[p.files()[name]] = true
		}
		w.linkAt(p)
		w.overwriteAt(p)
	}
}

// expectAppendOnce adds a file with the content "once" to each slot's model, and returns its path. The caller has every machine append
// to that path, so a command that runs twice is detected.
func (w *walk) expectAppendOnce() string {
	d, name := w.randomDisk(), w.uniqueWord()
	for _, s := range w.activeSlots() {
		s.volumes[d.label].files[name] = new("once")
	}
	return d.path + "/" + name
}

func (w *walk) execOnPool() { w.sh("pool/db", "printf once >>"+w.expectAppendOnce()) }

func (w *walk) runWorkflow() { w.CLI("workflow", "run", "append", "-p", "file="+w.expectAppendOnce()) }

func (w *walk) restartServer() {
	w.Kill()
	w.Start()
	for _, m := range w.Machines("db") {
		w.Eventually("the agent is back", 3*time.Minute, func() error {
			_, err := w.TryCLI("exec", m.Metadata.Name, "--", "true")
			return err
		})
	}
}
