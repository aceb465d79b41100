package vitals

// Complaint returns what best says why a program failed, given the lines of its output that are not empty.
func Complaint(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return statement(lines[max(0, complaint(lines)):])
}

// Complains reports whether any of the lines reads like a complaint.
func Complains(lines []string) bool { return complaint(lines) >= 0 }

// Excerpt returns the lines around the [Complaint] that fit into a failure. Some programs follow it with all their settings.
func Excerpt(lines []string) []string {
	const most, before = 11, 2
	from := max(0, min(complaint(lines)-before, len(lines)-most))
	return lines[from:min(from+most, len(lines))]
}
