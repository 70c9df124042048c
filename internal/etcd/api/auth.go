package api

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/passwords"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/kv"
)

// authService implements etcd's Auth service. The core applies the changes. Reads use the node's
// policy, which has every acknowledged change unless the node is cut off from the core (rule U3).
type authService struct {
	pb.UnimplementedAuthServer
	server    *Server
	passwords *passwords.Checker
}

// authenticateBytesMax limits an Authenticate request, which stays in memory while it waits.
const authenticateBytesMax = 4 * kv.EtcdNameBytesMax

var errNoPasswordUser = grpcstatus.Error(codes.Unknown,
	"auth: authentication failed, password was given for no password user")

func (s *authService) header() *pb.ResponseHeader {
	newest := kv.Revision(s.server.newest.revision.Load())
	return s.server.header(&kv.Response{Revisioned: &kv.RevisedAnswer{Revision: newest}})
}

// table returns the keyspace's users and roles.
func (s *authService) table() (*access.EtcdTable, error) {
	if t := s.server.authority.table(); t != nil {
		return t, nil
	}
	return nil, status(access.EtcdUnknown.Known())
}

// change applies a change on behalf of the caller, and returns the header of the response.
func (s *authService) change(ctx context.Context, c kv.EtcdAuthChange) (*pb.ResponseHeader, error) {
	o := &s.server.options
	if o.ChangeAuth == nil || o.Guard == nil {
		return nil, refused("manage users", "it is not configured for this server")
	}
	c.Keyspace = o.Keyspace
	c.ByAdmin = true
	if call := userCallOf(ctx); call != nil {
		r := call.Rights()
		if err := call.checkMethod(r); err != nil { // hashing a password takes time
			return nil, s.server.refusal(usage.FromContext(ctx).Denied(err))
		}
		c.ByAdmin = !r.Etcd()
		if r != access.EtcdOpen {
			c.Actor = r.User()
		}
	}
	if err := o.ChangeAuth(ctx, &c); err != nil {
		return nil, status(err)
	}
	return s.header(), nil
}

// Authenticate implements pb.AuthServer.
func (s *authService) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	t, err := s.table()
	if err != nil {
		return nil, err
	}
	i, ok := t.Auth.FindUser(r.Name)
	switch {
	case !t.Auth.Enabled:
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	case !ok || proto.Size(r) > authenticateBytesMax:
		return nil, s.failed(ctx, "an unknown user") // the name may be a misplaced password
	case t.Auth.Users[i].NoPassword:
		return nil, errNoPasswordUser
	}
	// If the password changes during the check, the token is invalid from the start.
	session := newSession(t, r.Name)
	if ok, refused := s.passwords.Matches(ctx, session.passwordHash, r.Password); refused != nil {
		return nil, queueError(refused)
	} else if !ok {
		return nil, s.failed(ctx, "user "+r.Name)
	}
	token, err := s.server.authority.tokens.issue(t, session, time.Now())
	return &pb.AuthenticateResponse{Header: s.header(), Token: token}, err
}

// failed logs and counts a failed authentication, and returns its error.
func (s *authService) failed(ctx context.Context, who string) error {
	s.server.options.Guard.Refused(usage.FromContext(ctx).Denied(&kv.Error{
		Kind: kv.Denied,
		What: "etcd password authentication failed for " + who,
	}))
	return rpctypes.ErrGRPCAuthFailed
}

// AuthStatus implements pb.AuthServer.
func (s *authService) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	t, err := s.table()
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: s.header(), Enabled: t.Auth.Enabled, AuthRevision: t.Auth.Revision}, nil
}

// AuthEnable implements pb.AuthServer.
func (s *authService) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	c := kv.EtcdAuthChange{Action: kv.EtcdAuthEnable}
	rand.Read(c.TokenKey[:])
	h, err := s.change(ctx, c)
	return &pb.AuthEnableResponse{Header: h}, err
}

// AuthDisable implements pb.AuthServer.
func (s *authService) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdAuthDisable})
	return &pb.AuthDisableResponse{Header: h}, err
}

// PasswordCostMax is the highest bcrypt cost that a Server computes.
const PasswordCostMax = passwords.CostMax

// processPasswords is shared by all servers of the process, and by the node's own port.
var processPasswords = passwords.Process

// queueError converts an error of the queue of password checks.
func queueError(err *kv.Error) error {
	if err == passwords.ErrBusy {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return status(err)
}

// passwordHash hashes a password, or decodes a hash that the client has computed.
func (s *authService) passwordHash(ctx context.Context, password, hashed string) ([]byte, error) {
	if password != "" || hashed == "" {
		hash, err := s.passwords.Hash(ctx, password, s.server.options.PasswordCost)
		if refused, ok := errors.AsType[*kv.Error](err); ok {
			return nil, queueError(refused)
		}
		return hash, err
	}
	hash, err := base64.StdEncoding.DecodeString(hashed)
	if err != nil {
		return nil, errNoPasswordUser // etcd's error
	}
	return hash, nil
}

// UserAdd implements pb.AuthServer.
func (s *authService) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (_ *pb.AuthUserAddResponse, err error) {
	c := kv.EtcdAuthChange{Action: kv.EtcdUserAdd, User: r.Name, NoPassword: r.Options.GetNoPassword()}
	if !c.NoPassword {
		if c.PasswordHash, err = s.passwordHash(ctx, r.Password, r.HashedPassword); err != nil {
			return nil, err
		}
	}
	h, err := s.change(ctx, c)
	return &pb.AuthUserAddResponse{Header: h}, err
}

// UserChangePassword implements pb.AuthServer. As in etcd, no password matches after a change to
// the empty one.
func (s *authService) UserChangePassword(
	ctx context.Context, r *pb.AuthUserChangePasswordRequest,
) (_ *pb.AuthUserChangePasswordResponse, err error) {
	c := kv.EtcdAuthChange{Action: kv.EtcdUserChangePassword, User: r.Name}
	if r.Password != "" || r.HashedPassword != "" {
		if c.PasswordHash, err = s.passwordHash(ctx, r.Password, r.HashedPassword); err != nil {
			return nil, err
		}
	}
	h, err := s.change(ctx, c)
	return &pb.AuthUserChangePasswordResponse{Header: h}, err
}

// UserDelete implements pb.AuthServer.
func (s *authService) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdUserDelete, User: r.Name})
	return &pb.AuthUserDeleteResponse{Header: h}, err
}

// UserGrantRole implements pb.AuthServer.
func (s *authService) UserGrantRole(
	ctx context.Context, r *pb.AuthUserGrantRoleRequest,
) (*pb.AuthUserGrantRoleResponse, error) {
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdUserGrantRole, User: r.User, Role: r.Role})
	return &pb.AuthUserGrantRoleResponse{Header: h}, err
}

// UserRevokeRole implements pb.AuthServer.
func (s *authService) UserRevokeRole(
	ctx context.Context, r *pb.AuthUserRevokeRoleRequest,
) (*pb.AuthUserRevokeRoleResponse, error) {
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdUserRevokeRole, User: r.Name, Role: r.Role})
	return &pb.AuthUserRevokeRoleResponse{Header: h}, err
}

// RoleAdd implements pb.AuthServer.
func (s *authService) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdRoleAdd, Role: r.Name})
	return &pb.AuthRoleAddResponse{Header: h}, err
}

// RoleDelete implements pb.AuthServer.
func (s *authService) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdRoleDelete, Role: r.Role})
	return &pb.AuthRoleDeleteResponse{Header: h}, err
}

// RoleGrantPermission implements pb.AuthServer.
func (s *authService) RoleGrantPermission(
	ctx context.Context, r *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	if r.Perm == nil {
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	}
	// An unknown type stays unknown, and the core rejects it.
	p := kv.EtcdPermission{
		Access: kv.EtcdAccess(min(uint32(r.Perm.PermType), 255)),
		Key:    r.Perm.Key,
		End:    r.Perm.RangeEnd,
	}
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdRoleGrantPermission, Role: r.Name, Permission: p})
	return &pb.AuthRoleGrantPermissionResponse{Header: h}, err
}

// RoleRevokePermission implements pb.AuthServer.
func (s *authService) RoleRevokePermission(
	ctx context.Context, r *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	p := kv.EtcdPermission{Key: r.Key, End: r.RangeEnd}
	h, err := s.change(ctx, kv.EtcdAuthChange{Action: kv.EtcdRoleRevokePermission, Role: r.Role, Permission: p})
	return &pb.AuthRoleRevokePermissionResponse{Header: h}, err
}

// UserList implements pb.AuthServer.
func (s *authService) UserList(context.Context, *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	t, err := s.table()
	if err != nil {
		return nil, err
	}
	r := &pb.AuthUserListResponse{Header: s.header()}
	for _, u := range t.Auth.Users {
		r.Users = append(r.Users, u.Name)
	}
	return r, nil
}

// RoleList implements pb.AuthServer.
func (s *authService) RoleList(context.Context, *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	t, err := s.table()
	if err != nil {
		return nil, err
	}
	r := &pb.AuthRoleListResponse{Header: s.header()}
	for _, role := range t.Auth.Roles {
		r.Roles = append(r.Roles, role.Name)
	}
	return r, nil
}

// tableFor returns the keyspace's users and roles if the caller is root, an admin, or an etcd user
// for which concerns returns true.
func (s *authService) tableFor(
	ctx context.Context, concerns func(a *kv.EtcdAuth, user string) bool,
) (*kv.EtcdAuth, error) {
	t, err := s.table()
	if err != nil {
		return nil, err
	}
	if c := userCallOf(ctx); c != nil {
		if r := c.Rights(); !r.Etcd() || !concerns(&t.Auth, r.User()) {
			err = s.server.refusal(usage.FromContext(ctx).Denied(r.Admin("reading other etcd users and their roles")))
		}
	}
	return &t.Auth, err
}

// UserGet implements pb.AuthServer.
func (s *authService) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	a, err := s.tableFor(ctx, func(_ *kv.EtcdAuth, user string) bool { return user == r.Name })
	if err != nil {
		return nil, err
	}
	i, ok := a.FindUser(r.Name)
	if !ok {
		return nil, rpctypes.ErrGRPCUserNotFound
	}
	return &pb.AuthUserGetResponse{Header: s.header(), Roles: a.Users[i].Roles}, nil
}

// RoleGet implements pb.AuthServer.
func (s *authService) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	a, err := s.tableFor(ctx, func(a *kv.EtcdAuth, user string) bool { return a.HasRole(user, r.Role) })
	if err != nil {
		return nil, err
	}
	i, ok := a.FindRole(r.Role)
	if !ok {
		return nil, rpctypes.ErrGRPCRoleNotFound
	}
	permissions := a.Roles[i].Permissions
	if r.Role == kv.EtcdRoot {
		permissions = []kv.EtcdPermission{{Access: kv.EtcdReadWrite, End: []byte{0}}}
	}
	response := &pb.AuthRoleGetResponse{Header: s.header()}
	for _, p := range permissions {
		response.Perm = append(response.Perm, &authpb.Permission{
			PermType: authpb.Permission_Type(p.Access),
			Key:      p.Key,
			RangeEnd: p.End,
		})
	}
	return response, nil
}
