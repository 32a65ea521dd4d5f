# The rules of Redocly for test_description.py.
extends: [recommended]
