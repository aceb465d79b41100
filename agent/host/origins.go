package host

import "fmt"

// Origins says what a unit's processes take on at their start (systemd.exec(5)), and which units need them.
type Origins struct {
	// User is empty for root.
	User string
	// Files are the unit's file, its drop-ins and its environment files.
	Files []string
	// RequiredBy stop with the unit, but do not start with it.
	RequiredBy []string
}

func (v values) origins() Origins {
	o := Origins{User: v.text("User"), Files: append(v.list("DropInPaths"), v.text("FragmentPath")), RequiredBy: v.list("RequiredBy")}
	environment, _ := v["EnvironmentFiles"].([][]any)
	for _, file := range environment {
		o.Files = append(o.Files, fmt.Sprint(file[0]))
	}
	return o
}
