//go:build !unix

package broker

// dirLock is a no-op on platforms without flock.
type dirLock struct{}

func lockDir(string) (*dirLock, error) { return &dirLock{}, nil }

func (l *dirLock) release() error { return nil }
