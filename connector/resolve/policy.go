package resolve

import (
	"fmt"
	"os"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// PolicyTarget returns what a policy is asked about a destination under the settings of c: the resource and the channel. No
// resource means that the destination needs no right. It is what a SEND (write) and a SUBSCRIBE (read) do; the error is the
// text that they are refused with.
func PolicyTarget(d config.Destinations, a authz.Action, destination string) (resource, channel string, err error) {
	r, err := router.New(RouterConfig(d))
	if err != nil {
		return "", "", err
	}
	use := router.Subscribe
	if a == authz.Write {
		use = router.Send
	}
	route, err := r.Parse(destination, use)
	if err != nil || route.Pattern.IsPrivate() {
		return "", route.Channel, err
	}
	return route.Pattern.String(), route.Channel, nil
}

// CheckPolicy returns an *authz.PolicyError with all that is wrong with the text of a policy under the model that c names,
// or another error if that cannot be read. Origin is what the policy is called.
func CheckPolicy(cfg config.Authz, origin string, text []byte) error {
	model, err := PolicyModel(cfg)
	if err != nil {
		return err
	}
	a, err := authz.New(authz.Config{Model: model})
	if err != nil {
		return fmt.Errorf("authz.model: %w", err)
	}
	return a.Load(origin, text)
}

// model is the text of the Casbin model, empty for the one that is built in.
func PolicyModel(a config.Authz) (string, error) {
	if a.Model == "" {
		return "", nil
	}
	text, err := os.ReadFile(a.Model)
	if err != nil {
		return "", fmt.Errorf("authz.model: %w", err)
	}
	return string(text), nil
}
