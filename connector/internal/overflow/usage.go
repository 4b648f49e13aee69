package overflow

// usage counts bytes, in total and by the user whose queue has started their block. The zero value is ready to use.
type usage struct {
	total  int
	byUser map[string]int
}

func (u *usage) add(user string, delta int) {
	if u.byUser == nil {
		u.byUser = map[string]int{}
	}
	u.total += delta
	u.byUser[user] += delta
	if u.byUser[user] == 0 {
		delete(u.byUser, user)
	}
}

// hasRoom reports whether user may add size bytes. At the limit, only the user who holds the most is refused. The
// others may continue up to twice the limit.
func (u *usage) hasRoom(user string, size, limit int) bool {
	if u.total+size <= limit {
		return true
	}
	for _, held := range u.byUser {
		if held > u.byUser[user] {
			return (u.total+size)/2 <= limit
		}
	}
	return false
}
