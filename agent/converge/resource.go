package converge

import (
	"context"
	"time"
)

// Resource is one thing that the agent manages on the machine, such as a file or a service. A resource can opt in to further behaviour
// by implementing the optional interfaces below.
type Resource interface {
	// Name is KIND/NAME, such as file//etc/motd, and is unique on the machine.
	Name() string
	// Check compares the machine with the desired state, and returns the zero Diff if they match. It is cheap and changes nothing.
	Check(ctx context.Context) (Diff, error)
	// Apply brings the machine to what is desired. It is safe to repeat. The runner checks again afterwards.
	Apply(ctx context.Context) error
}

// Ordered is implemented by resources that must come after others.
type Ordered interface {
	// After returns names of resources, or kinds (file, package), that come first. Absent ones are ignored.
	After() []string
}

// Preceding is implemented by resources that must come before other resources that do not list them in After.
type Preceding interface {
	// Before returns kinds. Their resources are treated as if After named this one.
	Before() []string
}

// Following is implemented by resources whose order is known only once their predecessors are in place, such as packaged units.
type Following interface {
	// Follows returns the names of resources that are converged before this one is applied, except where that would close a cycle.
	// Their failure blocks nothing. It is called only after Check found a difference.
	Follows(ctx context.Context) ([]string, error)
}

// Protecting is implemented by resources that secure the machine, and so must be applied even if a predecessor fails.
type Protecting interface {
	Ordered
	// Regardless returns the entries of After whose failure does not block this resource.
	Regardless() []string
}

// Interrupting is implemented by resources whose Apply may interrupt a running service. Such a change is deferred until the servers
// permit it, which is called the machine's turn.
type Interrupting interface {
	// Interrupts describes what Apply would interrupt and why, such as "restart zookeeper.service: /etc/zookeeper/conf/zoo.cfg
	// changes", or returns "". It is called only after Check found a difference, and changes nothing.
	Interrupts(ctx context.Context) (string, error)
}

// Baselined is implemented by resources that must know what the machine was like before a desired state changes it.
type Baselined interface {
	// Baseline records the current state. A Runner calls it before the first run of a plan; a preview does not.
	Baseline() error
}

// Lengthy is implemented by resources whose Apply may need more than the usual time.
type Lengthy interface {
	// Takes returns the time to add to Apply's timeout.
	Takes() time.Duration
}

// Reloading is implemented by resources whose change may reload a running service. A reload needs no turn, so only previews use this.
type Reloading interface {
	// Reloads describes it, such as "reload nginx.service: /etc/nginx/nginx.conf changes", or returns "".
	Reloads(ctx context.Context) (string, error)
}

// Divisible is implemented by resources that can apply part of a change while the rest waits for the machine's turn.
type Divisible interface {
	Interrupting
	// ApplyRest applies the part that interrupts nothing, if any. It is called before Interrupts while the machine waits.
	ApplyRest(ctx context.Context) error
}

// Dependent is implemented by resources that need a change as a consequence of changes to other resources. A run that only checks would
// otherwise miss that change.
type Dependent interface {
	// Foresee predicts the difference after all resources for which differs returns true are applied. It leaves the resource in the
	// same state as a Check that found that difference.
	Foresee(differs func(resource string) bool) Diff
}

// Newcomer is implemented by resources that may start a new service. A new service waits as long as any predecessor waits, so that
// it starts with the complete change. An existing service that is down does not wait.
type Newcomer interface {
	New(ctx context.Context) (bool, error)
}

// Service is implemented by resources that keep a program running, and so can come to differ without anything changing them.
type Service interface {
	// Down reports whether it should run and does not.
	Down(ctx context.Context) bool
	// Crashed reports whether it is down although nothing has stopped it since the given time, which may be zero.
	Crashed(ctx context.Context, since time.Time) bool
}

// Opposed is implemented by resources that may be able to identify the program that keeps undoing their repairs.
type Opposed interface {
	// Opponent returns the name of that program, or "". It is called only after Check found a difference.
	Opponent(ctx context.Context) string
}

// Triggered is implemented by resources whose drift raises events. The runner checks the resource shortly after each event. The
// periodic full check finds all other drift.
type Triggered interface {
	Triggers() []Trigger
}

// TriggerKind says where an event comes from.
type TriggerKind string

const (
	// OnFile is a change to the content, attributes or existence of a path or of a directory's entries (inotify(7)).
	OnFile TriggerKind = "file"
	// OnUnit is a change of a systemd unit's state or of its file.
	OnUnit TriggerKind = "unit"
	// OnFirewall is a change of an nftables table, named FAMILY/TABLE.
	OnFirewall TriggerKind = "firewall"
	// OnNetwork is a change of links, addresses or routes (rtnetlink(7)). Its name is empty.
	OnNetwork TriggerKind = "network"
)

// Trigger names something whose change may be drift.
type Trigger struct {
	Kind TriggerKind
	Name string
}

// Guarded is implemented by resources whose change can cut the machine off. A change is confirmed from outside, or undone.
type Guarded interface {
	Resource
	Guard() Guard
	// Undo describes how to restore the current state. It is called before Apply and changes nothing.
	Undo(ctx context.Context) (Undo, error)
}

// Guard describes the connectivity that must be confirmed after a change.
type Guard struct {
	// Fingerprint identifies the desired configuration. One that was confirmed before needs no new confirmation.
	Fingerprint string
	// Inbound lists the ports of sshd, which must stay reachable. A new connection to a server is always required.
	Inbound []uint16
	// Opens is one of Inbound that the change adds, or 0. It must become reachable if another of them was.
	Opens uint16
}

// Undo restores the state before a change. It stays on disk until the change is confirmed, so it survives a crash or reboot. Files
// are restored first. Then all commands run in order, even if one fails.
type Undo struct {
	Files    []SavedFile `json:"files,omitempty"`
	Commands [][]string  `json:"commands,omitempty"`
}

// SavedFile is a file's state before a change.
type SavedFile struct {
	Path    string `json:"path"`
	Absent  bool   `json:"absent,omitempty"`
	Content []byte `json:"content,omitempty"`
	// Link is the target, if the file was a symbolic link.
	Link string `json:"link,omitempty"`
	Mode uint32 `json:"mode,omitempty"`
	UID  int    `json:"uid,omitempty"`
	GID  int    `json:"gid,omitempty"`
}

// Diff describes a difference for operators, in at most 4 KiB and with secrets redacted.
type Diff struct {
	Text string
	// Part identifies the item that differs, if the resource covers a varying set of items. Repairs of different parts are not treated
	// as repeated repairs of the same drift.
	Part string
	// Futile means that the repair is known not to last, as in a crash loop. It is applied, but not reported as a repair.
	Futile bool
	// Routine means that the difference is expected over time, as with the renewal of a certificate. It is not drift, and never makes
	// the resource contested.
	Routine bool
}

// Empty reports whether nothing differs.
func (d Diff) Empty() bool { return d.Text == "" }
