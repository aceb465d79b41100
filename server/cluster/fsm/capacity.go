package fsm

import (
	"google.golang.org/protobuf/proto"
)

// setFallback records the provider of a slot's next machine, or with "" that this machine has been created.
func (a *applier) setFallback(name, provider string) {
	slot := a.Slot(name)
	if slot == nil || slot.GetFallback() == provider {
		return
	}
	slot = proto.CloneOf(slot)
	slot.Fallback, slot.Metadata.Version = clip(provider, maxName), a.version
	a.Put(slot)
}
