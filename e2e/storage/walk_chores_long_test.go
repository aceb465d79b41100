//go:build machine && long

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
        steps: [{run: [sh, -c, 'printf once >>"$0"', "{{ .Params.file }}"]}]
`

// place is a disk of a slot.
type place struct {
	slot *walkSlot
	disk walkDisk
}

func (p place) files() map[string]*string { return p.slot.volumes[p.disk.label].files }

func (w *walk) anyPlace() place {
	return place{w.slots[w.rand.IntN(w.pool.size)], *w.anyDisk()}
}

func (w *walk) anyDisk() *walkDisk { return &w.pool.disks[w.rand.IntN(len(w.pool.disks))] }

func (w *walk) anyFile(p place) string {
	return slices.Sorted(maps.Keys(p.files()))[w.rand.IntN(len(p.files()))]
}

// word returns a new name or content. Their order is random, because rsync goes by name.
func (w *walk) word() string {
	w.serial++
	return fmt.Sprintf("f%02d-%04d", w.rand.IntN(100), w.serial)
}

func (w *walk) in(p place, format string, args ...any) {
	w.T.Helper()
	w.sh(p.slot.name, "cd "+p.disk.path+"; "+fmt.Sprintf(format, args...))
}

// populate adds a file with three names in two directories.
func (w *walk) populate(p place) {
	a, b, c, content := w.word(), w.word(), "sub/"+w.word(), w.word()
	w.in(p, "mkdir -p sub; echo %s >%s; ln %[2]s %[3]s; ln %[2]s %[4]s; sync", content, a, b, c)
	p.files()[a], p.files()[b], p.files()[c] = &content, &content, &content
}

func (w *walk) write() {
	p, name, content := w.anyPlace(), w.word(), w.word()
	w.in(p, "echo %s >%s", content, name)
	p.files()[name] = &content
}

func (w *walk) overwrite() { w.overwriteAt(w.anyPlace()) }

// overwriteAt keeps the file's time, so that only a checksum may show the change.
func (w *walk) overwriteAt(p place) {
	name, content := w.anyFile(p), w.word()
	w.in(p, "touch -r %s /run/time; echo %s >%[1]s; touch -r /run/time %[1]s", name, content)
	*p.files()[name] = content
}

func (w *walk) link() { w.linkAt(w.anyPlace()) }

func (w *walk) linkAt(p place) {
	from, to := w.anyFile(p), "sub/"+w.word()
	w.in(p, "ln %s %s", from, to)
	p.files()[to] = p.files()[from]
}

func (w *walk) breakLink() {
	p := w.anyPlace()
	w.detach(p, w.anyFile(p))
}

// detach gives a name an inode of its own, with the same content and attributes.
func (w *walk) detach(p place, name string) {
	w.in(p, "cp -p %s copy; mv copy %[1]s", name)
	p.files()[name] = new(*p.files()[name])
}

func (w *walk) remove() {
	p := w.anyPlace()
	name := w.anyFile(p)
	w.in(p, "rm %s", name)
	if delete(p.files(), name); len(p.files()) == 0 {
		w.populate(p)
	}
}

// relink makes the changes that are hardest for a final pass, on every disk.
func (w *walk) relink() {
	for _, d := range w.pool.disks {
		p := place{w.slots[0], d}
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

// appended returns the path of a new file to which each slot must append once.
func (w *walk) appended() string {
	d, name := w.anyDisk(), w.word()
	for _, s := range w.serving() {
		s.volumes[d.label].files[name] = new("once")
	}
	return d.path + "/" + name
}

func (w *walk) execOnPool() { w.sh("pool/db", "printf once >>"+w.appended()) }

func (w *walk) runWorkflow() { w.CLI("workflow", "run", "append", "-p", "file="+w.appended()) }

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
