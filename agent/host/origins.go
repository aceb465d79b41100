package host

import "fmt"

// Origins lists the user and files from which a systemd unit's processes get their settings when they start (systemd.exec(5)), and the
// units that require it.
type Origins struct {
	// User is empty for root.
	User string
	// Files are the unit's file, its drop-ins and its environment files.
	Files []string
	// RequiredBy lists the units that systemd stops together with this one, but does not start again with it.
	RequiredBy []string
	// TriggeredBy lists the sockets, timers and path units that start this one.
	TriggeredBy []string
}

func (v unitProperties) origins() Origins {
	o := Origins{User: v.text("User"), Files: append(v.list("DropInPaths"), v.text("FragmentPath")), RequiredBy: v.list("RequiredBy")}
	o.TriggeredBy = v.list("TriggeredBy")
	environment, _ := v["EnvironmentFiles"].([][]any)
	for _, file := range environment {
		o.Files = append(o.Files, fmt.Sprint(file[0]))
	}
	return o
}
