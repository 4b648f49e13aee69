package authz

// BlockLoads takes the lock that Load holds while it parses and indexes a policy. Loads block until release is called.
func BlockLoads(a *Authorizer) (release func()) {
	a.mu.Lock()
	return a.mu.Unlock
}
