//! Who may log in and send: account restrictions, send-as rights and bans.
