package rig

import "github.com/natstomp/natstomp/test/stompclient"

// Frame is like [stompclient.New], except that the value of a header named "body" becomes the frame's body.
func Frame(command string, headerPairs ...string) stompclient.Frame {
	f := stompclient.New(command, headerPairs...)
	for i, h := range f.Headers {
		if h.Name == "body" {
			f.Headers = append(f.Headers[:i], f.Headers[i+1:]...)
			return f.WithBody([]byte(h.Value))
		}
	}
	return f
}

// Send returns a SEND frame with the given destination, body and extra headers.
func Send[T ~string | ~[]byte](destination string, body T, headerPairs ...string) stompclient.Frame {
	return stompclient.New("SEND", append([]string{"destination", destination}, headerPairs...)...).WithBody([]byte(body))
}

// Subscribe returns a SUBSCRIBE frame with the given id, destination and extra headers.
func Subscribe(id, destination string, headerPairs ...string) stompclient.Frame {
	return stompclient.New("SUBSCRIBE", append([]string{"id", id, "destination", destination}, headerPairs...)...)
}
