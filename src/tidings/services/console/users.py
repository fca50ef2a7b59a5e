"""Lists, adds, changes and deletes users who log in with a password."""

from collections.abc import AsyncIterator

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import users as client
from tidings.client.changes.plan import Plan
from tidings.client.changes.users import MissingUser, plan_user_deletion
from tidings.client.cluster import Cluster
from tidings.client.search import Search
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.changes import Change, carry_out
from tidings.services.console.responses import JsonResponse, body_of, number_of
from tidings.services.visitors import visitor

COUNT_MAX = 200
"""The maximum number of users in a response."""


class NewPassword(Change):
    """A password for a user."""

    name: str
    password: str


class Deletion(Change):
    """A deletion of a user."""

    name: str
    with_acls: bool = False
    with_quotas: bool = False


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module. Paths omit user names, which may contain any character."""

    async def listed(request: Request) -> Response:
        """Return one page of the users that match a search."""
        words, begin = Search(request.query_params.get("find", "")), number_of(request, "from") or 0
        async with pool.cluster() as cluster:
            mechanisms = await client.users(cluster)
        matching = [name for name in mechanisms if words.matches(name)]
        page = [
            {"name": name, "mechanisms": mechanisms[name]}
            for name in matching[begin : begin + COUNT_MAX]
        ]
        return JsonResponse({"users": page, "count": len(matching)})

    async def set_password(request: Request) -> Response:
        """Add a user, or change an existing user's password."""
        body = await body_of(request, NewPassword)
        async with pool.cluster() as cluster:
            plan = await _new_password(cluster, body, is_new=request.method == "POST")
            return await carry_out(body, plan)

    async def delete(request: Request) -> Response:
        body = await body_of(request, Deletion)
        async with pool.cluster() as cluster:
            return await carry_out(body, await _deletion(cluster, body))

    return [
        Route("/api/users", listed),
        Route("/api/users", set_password, methods=["POST", "PUT"]),
        Route("/api/users", delete, methods=["DELETE"]),
    ]


async def _new_password(cluster: Cluster, change: NewPassword, *, is_new: bool) -> Plan:
    name = change.name.strip() if is_new else change.name
    if not name or not change.password:
        raise HTTPException(400, "A name and a password are required.")
    mechanisms = (await client.users(cluster)).get(name)
    if is_new and mechanisms is not None:
        raise HTTPException(409, f"User {name} already exists.")
    if not is_new and mechanisms is None:
        raise HTTPException(404, f"User {name} does not exist.")

    async def act() -> AsyncIterator[str]:
        await client.set_password(cluster, name, change.password)
        yield f"{name} can log in." if is_new else f"Password changed for {name}."

    words = [] if is_new else ["The old password will stop working. Open connections stay open."]
    return Plan(words, act, mechanisms, destroys=not is_new)


async def _deletion(cluster: Cluster, change: Deletion) -> Plan:
    try:
        plan = await plan_user_deletion(
            cluster, change.name, with_acls=change.with_acls, with_quotas=change.with_quotas
        )
    except MissingUser as error:
        raise HTTPException(404, str(error)) from error
    login, own = cluster.security.login, visitor.get().user
    if change.name in (login and login.user, own and own.name):
        # Brokers do not say who else is a super user.
        raise HTTPException(409, "You cannot delete your own user. Ask another administrator.")
    return plan
