package state

// Fork returns an independent store that starts from this store's published state. Writes to it are private.
// It costs next to nothing.
func (s *Store) Fork() *Store { return s.Read().Fork() }

// Fork returns a private store that begins with this state.
func (s *Snapshot) Fork() *Store { return newStore(s.clone()) }
