package accounts

// FirstOf returns an account other than except whose primary group is gid, or "".
func (db *DB) FirstOf(gid int, except string) string {
	for name, u := range db.users {
		if u.GID == gid && name != except {
			return name
		}
	}
	return ""
}
