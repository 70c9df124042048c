package api

import (
	"crypto"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/kv"
)

// JWT issues and verifies JSON Web Tokens with etcd's claims. As in etcd, such a token ends at its
// expiry time, and at the next change of any user or role.
type JWT struct {
	method             jwt.SigningMethod
	signing, verifying any // keys; signing is nil if another program issues the tokens
	ttl                time.Duration
}

// keyspaceClaim holds the ID of the keyspace that issued a token. The keyspaces of a node share the
// signing key, but each has a root of its own. A token from another program may lack the claim.
const keyspaceClaim = "kvd_keyspace"

// ParseAuthToken parses the value of etcd's flag --auth-token, and reads the keys that it names. It
// returns nil for "simple" and for the empty string.
func ParseAuthToken(spec string) (*JWT, error) {
	if spec == "" || spec == "simple" {
		return nil, nil
	}
	j, err := parseJWT(spec)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid,
			"--auth-token: %v; use simple, or jwt,sign-method=METHOD,priv-key=FILE[,pub-key=FILE][,ttl=DURATION]", err)
	}
	return j, nil
}

func parseJWT(spec string) (_ *JWT, err error) {
	options := strings.Split(spec, ",")
	if options[0] != "jwt" {
		return nil, fmt.Errorf("unknown token type %q", options[0])
	}
	j := &JWT{ttl: TokenTTLDefault}
	var private, public []byte
	for _, option := range options[1:] {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "sign-method":
			j.method = jwt.GetSigningMethod(value)
		case "priv-key":
			private, err = os.ReadFile(value)
		case "pub-key":
			public, err = os.ReadFile(value)
		case "ttl":
			j.ttl, err = time.ParseDuration(value)
		default:
			err = fmt.Errorf("unknown option %q", name)
		}
		if err != nil {
			return nil, err
		}
	}
	switch j.method.(type) {
	case *jwt.SigningMethodHMAC:
		if len(private) > 0 {
			j.signing = private
			j.verifying = private
		}
	case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		err = setKeys(j, private, public, jwt.ParseRSAPrivateKeyFromPEM, jwt.ParseRSAPublicKeyFromPEM)
	case *jwt.SigningMethodECDSA:
		err = setKeys(j, private, public, jwt.ParseECPrivateKeyFromPEM, jwt.ParseECPublicKeyFromPEM)
	case *jwt.SigningMethodEd25519:
		err = setKeys(j, private, public, jwt.ParseEdPrivateKeyFromPEM, jwt.ParseEdPublicKeyFromPEM)
	default:
		err = errors.New("the sign-method is missing or unsupported")
	}
	if err == nil && j.verifying == nil {
		err = errors.New("the key is missing")
	}
	return j, err
}

// setKeys parses a key pair, of which either half may be absent.
func setKeys[Private, Public any](
	j *JWT,
	private, public []byte,
	parsePrivate func([]byte) (Private, error),
	parsePublic func([]byte) (Public, error),
) (err error) {
	if len(public) > 0 {
		j.verifying, err = parsePublic(public)
	}
	if len(private) == 0 || err != nil {
		return err
	}
	if j.signing, err = parsePrivate(private); err != nil {
		return err
	}
	derived := j.signing.(crypto.Signer).Public()
	if j.verifying != nil && !derived.(interface{ Equal(crypto.PublicKey) bool }).Equal(j.verifying) {
		return errors.New("the public key does not belong to the private key")
	}
	j.verifying = derived
	return nil
}

func (j *JWT) issue(t *access.EtcdTable, s *session, now time.Time) (string, error) {
	if j.signing == nil {
		return "", grpcstatus.Error(codes.Unknown, "auth: token signing attempted with verify-only key")
	}
	claims := jwt.MapClaims{
		"username":    s.user,
		"revision":    t.Auth.Revision,
		"exp":         now.Add(j.ttl).Unix(),
		keyspaceClaim: t.Keyspace,
	}
	return jwt.NewWithClaims(j.method, claims).SignedString(j.signing)
}

func (j *JWT) verify(t *access.EtcdTable, token string, now time.Time) *session {
	claims := jwt.MapClaims{}
	_, err := jwt.ParseWithClaims(token, claims, func(*jwt.Token) (any, error) { return j.verifying, nil },
		jwt.WithValidMethods([]string{j.method.Alg()}), jwt.WithTimeFunc(func() time.Time { return now }))
	user, _ := claims["username"].(string)
	revision, ok := claims["revision"].(float64)
	switch keyspace, bound := claims[keyspaceClaim]; {
	case err != nil || !ok || bound && keyspace != float64(t.Keyspace):
		return invalidSession
	case revision < float64(t.Auth.Revision):
		return &session{refusal: access.EtcdOldToken}
	}
	return newSession(t, user)
}
