package event

// audience says who sees an event. Admins see all events whole.
type audience int

const (
	// Nobody else sees the event. This is the zero value, so it also holds for an event that another release declared and this one does not.
	admins audience = iota
	// Everybody who may see the event's subject sees the event.
	viewers
	// Viewers see the event, but not its message, which names users or credentials.
	viewersWithoutMessage
	// Viewers see the event if it names an object of a kind that they may list.
	viewersOfObject
)
