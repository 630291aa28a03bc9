"""Flask's sessions: a visitor is known until the session's time is over."""

import os
import time
from datetime import timedelta

import redis
from flask import Flask, session
from flask_session import Session

app = Flask(__name__)
app.config.update(
    SESSION_TYPE="redis",
    SESSION_REDIS=redis.from_url(os.environ["REDIS_URL"]),
    PERMANENT_SESSION_LIFETIME=timedelta(seconds=2),
)
Session(app)


@app.get("/login/<name>")
def login(name):
    session["name"] = name
    return "welcome"


@app.get("/")
def home():
    return session.get("name", "nobody")


@app.get("/logout")
def logout():
    session.clear()
    return "bye"


ada, bob = app.test_client(), app.test_client()
ada.get("/login/Ada")
bob.get("/login/Bob")
assert (ada.get("/").text, bob.get("/").text) == ("Ada", "Bob")
bob.get("/logout")
assert (ada.get("/").text, bob.get("/").text) == ("Ada", "nobody")
# A visit would extend the session, so the store is asked.
end = time.monotonic() + 10
while app.config["SESSION_REDIS"].keys():
    assert time.monotonic() < end, "the session does not expire"
    time.sleep(0.02)
assert ada.get("/").text == "nobody"
