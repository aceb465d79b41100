package event

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// subject is the constraint of the types that say what an event is about.
type subject interface {
	~struct{ Kind }
	noun() string
}

// AboutCluster is an event that names no subject. Only a role on the whole cluster shows it.
type AboutCluster struct{ Kind }

// New returns an event of this kind.
func (k AboutCluster) New(message string) *provisionrv1.Event {
	return &provisionrv1.Event{Reason: k.reason, Warning: k.Warns(), Message: message}
}

// AboutPool is an event that names a pool, and that a role on that pool shows.
type AboutPool struct{ Kind }

// New returns an event of this kind. If pool is "", the event concerns the whole cluster.
func (k AboutPool) New(pool, message string) *provisionrv1.Event {
	return &provisionrv1.Event{Reason: k.reason, Warning: k.Warns(), Message: message, Pool: pool}
}

// AboutMachine is an event that names a machine with its slot and its pool. A role on that pool shows it.
type AboutMachine struct{ Kind }

// New returns an event of this kind.
func (k AboutMachine) New(m *provisionrv1.Machine, message string) *provisionrv1.Event {
	return k.ByName(m.GetSpec().GetPool(), m.GetMetadata().GetName(), m.GetSpec().GetSlot(), message)
}

// ByName is New for an emitter that does not have the machine's record. What it does not know is "".
func (k AboutMachine) ByName(pool, id, slot, message string) *provisionrv1.Event {
	return &provisionrv1.Event{Reason: k.reason, Warning: k.Warns(), Message: message, Pool: pool, Machine: id, Slot: slot}
}

// AboutRun is an event that names a run of a workflow. Whoever may see the run sees it.
type AboutRun struct{ Kind }

// New returns an event of this kind.
func (k AboutRun) New(run, message string) *provisionrv1.Event {
	return &provisionrv1.Event{Reason: k.reason, Warning: k.Warns(), Message: message, Run: run}
}

// AboutObject is an event that names an object as KIND/NAME, such as workflow/deploy.
type AboutObject struct{ Kind }

// New returns an event of this kind.
func (k AboutObject) New(kind, name, message string) *provisionrv1.Event {
	return &provisionrv1.Event{Reason: k.reason, Warning: k.Warns(), Message: message, Subject: kind + "/" + name}
}

func (AboutCluster) noun() string { return "cluster" }
func (AboutPool) noun() string    { return "pool" }
func (AboutMachine) noun() string { return "machine" }
func (AboutRun) noun() string     { return "run" }
func (AboutObject) noun() string  { return "object" }
