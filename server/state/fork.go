package state

// Fork returns an independent store that starts from this store's published state. Writes to it are private.
// It costs next to nothing.
func (s *Store) Fork() *Store { return newStore(s.Read().clone()) }
