"""Makes the common requests with the generated client. The argument is the URL of a node."""

import sys
from io import BytesIO

from generated_client import Client, models
from generated_client.api.address_book import get_photo, import_contacts, put_photo
from generated_client.api.admin_backups import export_bundle, import_bundle
from generated_client.api.data_contacts import list_contacts, patch_contact, put_contact
from generated_client.api.data_counters import increment_counter
from generated_client.api.data_key_values import delete_key_value, get_key_value, put_key_value
from generated_client.api.data_maps import get_map, put_map
from generated_client.types import File

client = Client(sys.argv[1], raise_on_unexpected_status=True)


def call(operation, *path, **options):
    response = operation.sync_detailed(*path, client=client, **options)
    assert response.status_code < 300, response
    return response.parsed


def file(content):
    return File(BytesIO(content))


call(put_key_value, "python/key", body=file(b"\xff\0"))
assert call(get_key_value, "python/key").payload.read() == b"\xff\0"
call(delete_key_value, "python/key")
assert get_key_value.sync("python/key", client=client).status == 404

call(put_map, "python", body=models.PutMapBody.from_dict({"theme": "dark"}))
assert call(get_map, "python")["theme"] == "dark"
assert call(increment_counter, "python", body=models.AddBody(by=2)).value == 2

call(put_contact, "python", body=models.ContactBody(name="Ada Python"))
assert call(patch_contact, "python", body=models.ContactPatch(title="Buyer")).title == "Buyer"
assert call(put_photo, "python", body=file(b"GIF89a")).media_type == "image/gif"
assert call(get_photo, "python").payload.read() == b"GIF89a"
call(import_contacts, body=file(b"BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Bob Python\r\nEND:VCARD\r\n"))
call(import_contacts, body=file(b"Name,Phone\r\nCay Python,+1 202 555 0100\r\n"), map_="")
for options in [{}, {"fields": "name"}]:
    names = {contact.name for contact in call(list_contacts, q="python", **options).items}
    assert names == {"Ada Python", "Bob Python", "Cay Python"}, names

call(import_bundle, body=call(export_bundle))
